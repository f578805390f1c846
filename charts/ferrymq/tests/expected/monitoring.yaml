---
# Source: ferrymq/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0

---
# Source: ferrymq/templates/monitoring.yaml
# Found by the sidecar of Grafana's chart, by its label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: orders-ferrymq-operator-dashboard
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
    grafana_dashboard: "1"
  annotations:
    grafana_folder: Messaging
data:
  ferrymq.json: |-
    {
      "uid": "ferrymq",
      "title": "FerryMQ",
      "tags": [
        "ferrymq"
      ],
      "timezone": "browser",
      "schemaVersion": 39,
      "refresh": "30s",
      "editable": true,
      "time": {
        "from": "now-3h",
        "to": "now"
      },
      "templating": {
        "list": [
          {
            "name": "datasource",
            "label": "Data source",
            "type": "datasource",
            "query": "prometheus",
            "current": {}
          },
          {
            "name": "namespace",
            "label": "Namespace",
            "type": "query",
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "query": "label_values(ferrymq_serving, namespace)",
            "refresh": 2,
            "multi": true,
            "includeAll": true,
            "current": {
              "text": "All",
              "value": "$__all"
            },
            "sort": 1
          },
          {
            "name": "messagequeue",
            "label": "Cluster",
            "type": "query",
            "datasource": {
              "type": "prometheus",
              "uid": "${datasource}"
            },
            "query": "label_values(ferrymq_serving{namespace=~\"$namespace\"}, messagequeue)",
            "refresh": 2,
            "multi": true,
            "includeAll": true,
            "current": {
              "text": "All",
              "value": "$__all"
            },
            "sort": 1
          }
        ]
      },
      "panels": [
        {
          "id": 1,
          "type": "row",
          "title": "Is it well",
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 0
          },
          "panels": []
        },
        {
          "id": 2,
          "type": "stat",
          "title": "Brokers that serve",
          "description": "Of those that the spec asks for.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 4,
            "w": 4,
            "x": 0,
            "y": 1
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_cluster_brokers_ready{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "serve"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_cluster_brokers{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "asked for"
            }
          ],
          "options": {
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "colorMode": "value",
            "graphMode": "none"
          }
        },
        {
          "id": 3,
          "type": "stat",
          "title": "Shards that take nothing",
          "description": "No leader within reach, or no majority.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 4,
            "w": 4,
            "x": 4,
            "y": 1
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0,
              "thresholds": {
                "mode": "absolute",
                "steps": [
                  {
                    "color": "green",
                    "value": null
                  },
                  {
                    "color": "red",
                    "value": 1
                  }
                ]
              }
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "max(ferrymq_shards_unavailable{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": ""
            }
          ],
          "options": {
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "colorMode": "value",
            "graphMode": "none"
          }
        },
        {
          "id": 4,
          "type": "stat",
          "title": "Mirrors out of sync",
          "description": "They miss, or catch up.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 4,
            "w": 4,
            "x": 8,
            "y": 1
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0,
              "thresholds": {
                "mode": "absolute",
                "steps": [
                  {
                    "color": "green",
                    "value": null
                  },
                  {
                    "color": "red",
                    "value": 1
                  }
                ]
              }
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_shards_mirrors_out_of_sync{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": ""
            }
          ],
          "options": {
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "colorMode": "value",
            "graphMode": "none"
          }
        },
        {
          "id": 5,
          "type": "stat",
          "title": "Publishers held back",
          "description": "1 while a broker is short of memory or disk.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 4,
            "w": 4,
            "x": 12,
            "y": 1
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0,
              "thresholds": {
                "mode": "absolute",
                "steps": [
                  {
                    "color": "green",
                    "value": null
                  },
                  {
                    "color": "red",
                    "value": 1
                  }
                ]
              }
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "max(ferrymq_publishers_blocked{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": ""
            }
          ],
          "options": {
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "colorMode": "value",
            "graphMode": "none"
          }
        },
        {
          "id": 6,
          "type": "stat",
          "title": "Messages ready",
          "description": "In all queues; not in logs.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 4,
            "w": 4,
            "x": 16,
            "y": 1
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_messages_ready{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": ""
            }
          ],
          "options": {
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "colorMode": "value",
            "graphMode": "none"
          }
        },
        {
          "id": 7,
          "type": "stat",
          "title": "Consumers",
          "description": "Of queues and streams.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 4,
            "w": 4,
            "x": 20,
            "y": 1
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_consumers{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": ""
            }
          ],
          "options": {
            "reduceOptions": {
              "calcs": [
                "lastNotNull"
              ],
              "fields": "",
              "values": false
            },
            "colorMode": "value",
            "graphMode": "none"
          }
        },
        {
          "id": 8,
          "type": "row",
          "title": "Messages",
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 5
          },
          "panels": []
        },
        {
          "id": 9,
          "type": "timeseries",
          "title": "In",
          "description": "Published by clients, and confirmed to them.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 0,
            "y": 6
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (rate(ferrymq_messages_published_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "{{messagequeue}} published"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (rate(ferrymq_messages_confirmed_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "{{messagequeue}} confirmed"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 10,
          "type": "timeseries",
          "title": "Out",
          "description": "Handed to clients, and acknowledged by them.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 8,
            "y": 6
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (rate(ferrymq_messages_delivered_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "{{messagequeue}} delivered"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (rate(ferrymq_messages_acknowledged_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "{{messagequeue}} acknowledged"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 11,
          "type": "timeseries",
          "title": "Not as planned",
          "description": "Without a queue, handed out again, given back, rejected.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 16,
            "y": 6
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_messages_unroutable_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "unroutable"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_messages_redelivered_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "redelivered"
            },
            {
              "refId": "C",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_messages_requeued_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "requeued"
            },
            {
              "refId": "D",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_messages_discarded_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "discarded"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 12,
          "type": "timeseries",
          "title": "Backlog",
          "description": "Messages that nobody holds, and that are not settled.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 0,
            "y": 13
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (ferrymq_messages_ready{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "{{messagequeue}} ready"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (ferrymq_messages_unacknowledged{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "{{messagequeue}} unacknowledged"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 13,
          "type": "timeseries",
          "title": "Bytes kept",
          "description": "In queues and in logs.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 8,
            "y": 13
          },
          "fieldConfig": {
            "defaults": {
              "unit": "bytes",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (ferrymq_queues_bytes{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "{{messagequeue}} queues"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (messagequeue) (ferrymq_logs_bytes{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "{{messagequeue}} logs"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 14,
          "type": "timeseries",
          "title": "Bytes in and out",
          "description": "Bodies, properties and names.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 16,
            "y": 13
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_messages_published_bytes_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "in"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_messages_delivered_bytes_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "out"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 15,
          "type": "row",
          "title": "Clients",
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 20
          },
          "panels": []
        },
        {
          "id": 16,
          "type": "timeseries",
          "title": "Connections",
          "description": "By broker.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 0,
            "y": 21
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (pod) (ferrymq_connections{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 17,
          "type": "timeseries",
          "title": "Channels and consumers",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 8,
            "y": 21
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_channels{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "channels"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(ferrymq_consumers{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "consumers"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 18,
          "type": "timeseries",
          "title": "Connections that come, and those turned away",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 8,
            "x": 16,
            "y": 21
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_connections_opened_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "opened"
            },
            {
              "refId": "B",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_connections_refused_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "refused"
            },
            {
              "refId": "C",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum(rate(ferrymq_logins_refused_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "logins refused"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 19,
          "type": "row",
          "title": "Disk and memory",
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 28
          },
          "panels": []
        },
        {
          "id": 20,
          "type": "timeseries",
          "title": "Sync of the journal, p99",
          "description": "What is confirmed has waited for a sync on a majority of its mirrors.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 0,
            "y": 29
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "histogram_quantile(0.99, sum by (pod, le) (rate(ferrymq_journal_sync_seconds_bucket{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval])))",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 21,
          "type": "timeseries",
          "title": "Written to the journal",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 6,
            "y": 29
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (pod) (rate(ferrymq_journal_appended_bytes_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval]))",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 22,
          "type": "timeseries",
          "title": "Disk in use",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 12,
            "y": 29
          },
          "fieldConfig": {
            "defaults": {
              "unit": "percentunit",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "ferrymq_disk_used_bytes{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"} / ferrymq_disk_capacity_bytes{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 23,
          "type": "timeseries",
          "title": "Memory in use",
          "description": "Of that beyond which publishers wait.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 18,
            "y": 29
          },
          "fieldConfig": {
            "defaults": {
              "unit": "percentunit",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "ferrymq_memory_used_bytes{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"} / ferrymq_memory_high_water_bytes{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 24,
          "type": "row",
          "title": "Replication",
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 36
          },
          "panels": []
        },
        {
          "id": 25,
          "type": "timeseries",
          "title": "Shards led",
          "description": "Even, where all is well.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 0,
            "y": 37
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "ferrymq_shards_led{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 26,
          "type": "timeseries",
          "title": "The mirror furthest behind",
          "description": "In entries.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 6,
            "y": 37
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "ferrymq_shards_lag_entries{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 27,
          "type": "timeseries",
          "title": "Elections won",
          "description": "Leaders that changed.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 12,
            "y": 37
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "rate(ferrymq_shards_elections_won_total{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}[$__rate_interval])",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 28,
          "type": "timeseries",
          "title": "Brokers out of each other's reach",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 18,
            "y": 37
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "ferrymq_peers_unreachable{namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 29,
          "type": "row",
          "title": "Operator",
          "collapsed": false,
          "gridPos": {
            "h": 1,
            "w": 24,
            "x": 0,
            "y": 44
          },
          "panels": []
        },
        {
          "id": 30,
          "type": "timeseries",
          "title": "Reconciles",
          "description": "By kind and outcome.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 0,
            "y": 45
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (kind, result) (rate(ferrymq_operator_reconciles_total[$__rate_interval]))",
              "legendFormat": "{{kind}} {{result}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 31,
          "type": "timeseries",
          "title": "Reconciles, p99",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 6,
            "y": 45
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "histogram_quantile(0.99, sum by (kind, le) (rate(ferrymq_operator_reconcile_duration_seconds_bucket[$__rate_interval])))",
              "legendFormat": "{{kind}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 32,
          "type": "timeseries",
          "title": "Requests to the API server",
          "description": "By verb and status.",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 12,
            "y": 45
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (verb, code) (rate(ferrymq_operator_api_requests_total[$__rate_interval]))",
              "legendFormat": "{{verb}} {{code}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        },
        {
          "id": 33,
          "type": "timeseries",
          "title": "Clusters that are not ready",
          "description": "",
          "datasource": {
            "type": "prometheus",
            "uid": "${datasource}"
          },
          "gridPos": {
            "h": 7,
            "w": 6,
            "x": 18,
            "y": 45
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "datasource": {
                "type": "prometheus",
                "uid": "${datasource}"
              },
              "expr": "sum by (namespace, messagequeue) (ferrymq_cluster_condition{type=\"Ready\", status!=\"True\", namespace=~\"$namespace\", messagequeue=~\"$messagequeue\"})",
              "legendFormat": "{{namespace}}/{{messagequeue}}"
            }
          ],
          "options": {
            "legend": {
              "displayMode": "list",
              "placement": "bottom"
            },
            "tooltip": {
              "mode": "multi",
              "sort": "desc"
            }
          }
        }
      ]
    }

---
# Source: ferrymq/templates/rbac.yaml
# Which zone a machine is in, whether it answers, or is gone with the volumes on it; and whether a namespace goes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: orders-ferrymq-operator-shop-reader
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [namespaces, persistentvolumes]
    verbs: [get]

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: orders-ferrymq-operator-shop-reader
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: orders-ferrymq-operator-shop-reader
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/rbac.yaml
# What the operator does with MessageQueues, Topics, Users and Backups, and with what it makes for them. Who may read Secrets and
# make pods in a namespace can do there what its administrator can, and in all of them what that of the whole cluster can:
# docs/install.md says why it needs that, and how watchNamespaces bounds it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
rules:
  - apiGroups: [ferrymq.io]
    resources: [messagequeues, topics, users]
    # patch: their finalizers.
    verbs: [get, list, watch, patch]
  - apiGroups: [ferrymq.io]
    # create, delete: those of a schedule. patch: their finalizers.
    resources: [backups]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [ferrymq.io]
    # patch: of those that this version cannot read as a whole.
    resources: [messagequeues/status, topics/status, users/status, backups/status]
    verbs: [update, patch]
  # Where an owner cannot be deleted before what it owns, only who may change its finalizers may say so.
  - apiGroups: [ferrymq.io]
    resources: [messagequeues/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    # delete: one is made anew, around its pods, for volumes of another size; and it goes before volumes that go.
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [networking.k8s.io]
    # delete: where a spec does not ask for it any more.
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    # delete: of a listener that is not exposed any more.
    resources: [services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps, secrets, serviceaccounts]
    verbs: [get, list, watch, create, patch]
  # What cert-manager is asked for, where a MessageQueue says so.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [pods]
    # delete: of brokers that are to come back elsewhere, or with another volume. create: one that restores a backup to see
    # whether it can be. patch: their owners, while their StatefulSet is made anew.
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    # A broker is restarted so, one at a time, and where a machine is drained as well.
    resources: [pods/eviction]
    verbs: [create]
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [""]
    # Those of brokers that were emptied and are none of their cluster any more are marked, and deleted; so are those that
    # went with their machine, and those that go with their MessageQueue.
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]

---
# Source: ferrymq/templates/rbac.yaml
# Which of several operators acts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-ferrymq-operator-lease
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [orders-ferrymq-operator]
    verbs: [get, update]

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orders-ferrymq-operator
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-ferrymq-operator-lease
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orders-ferrymq-operator-lease
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ferrymq-operator
      app.kubernetes.io/instance: orders
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ferrymq-operator
        app.kubernetes.io/instance: orders
        app.kubernetes.io/component: operator
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: ferrymq-0.1.0
    spec:
      serviceAccountName: orders-ferrymq-operator
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "ghcr.io/ferrymq/ferrymq:0.1.0"
          command: [/ferrymq]
          args: [operator]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: FERRYMQ_LEASE
              value: "orders-ferrymq-operator"
            - name: FERRYMQ_BROKER_IMAGE
              value: "ghcr.io/ferrymq/ferrymq:0.1.0"
            - name: FERRYMQ_BROKER_IMAGE_PULL_POLICY
              value: ""
            - name: FERRYMQ_WATCH_NAMESPACES
              value: "shop"
            - name: FERRYMQ_LOG
              value: "info"
          ports:
            - name: probes
              containerPort: 8080
            - name: metrics
              containerPort: 9419
          startupProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            timeoutSeconds: 5
            periodSeconds: 2
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]

---
# Source: ferrymq/templates/crds/backups.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/crds/messagequeues.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/crds/topics.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/crds/users.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/monitoring.yaml
# The brokers of all clusters that the operator looks after.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: orders-ferrymq-operator-brokers
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
spec:
  namespaceSelector:
    matchNames: [shop]
  selector:
    matchLabels:
      app.kubernetes.io/name: ferrymq
      app.kubernetes.io/managed-by: ferrymq
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_ferrymq_io_cluster]
          targetLabel: messagequeue

---
# Source: ferrymq/templates/monitoring.yaml
# The operator itself. What it says of clusters keeps their namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: ferrymq-operator
      app.kubernetes.io/instance: orders
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      honorLabels: true

---
# Source: ferrymq/templates/monitoring.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
spec:
  groups:
  - name: ferrymq.brokers
    rules:
    - alert: FerryMQShardsUnavailable
      annotations:
        description: '{{ $value }} shards have no leader within reach, or no majority:
          their queues wait. Nothing is lost.'
        runbook_url: https://runbooks.example/ferrymq#shardswithoutleader
        summary: Queues of {{ $labels.namespace }}/{{ $labels.messagequeue }} take nothing
      expr: max by (namespace, messagequeue) (ferrymq_shards_unavailable) > 0
      for: 1m
      labels:
        severity: critical
    - alert: FerryMQPublishersBlocked
      annotations:
        description: A broker is short of memory or disk (ferrymq_short says which),
          so that publishers of the cluster wait. Consumers go on.
        runbook_url: https://runbooks.example/ferrymq#publishers-are-held-back
        summary: Publishers of {{ $labels.namespace }}/{{ $labels.messagequeue }} are
          held back
      expr: max by (namespace, messagequeue) (ferrymq_publishers_blocked) == 1
      for: 5m
      labels:
        severity: critical
    - alert: FerryMQBrokersMissing
      annotations:
        description: Only {{ $value }} brokers serve, for ten minutes. One more that
          is lost may stop queues.
        runbook_url: https://runbooks.example/ferrymq#replicasbehind
        summary: Brokers of {{ $labels.namespace }}/{{ $labels.messagequeue }} do not
          serve
      expr: ferrymq_cluster_brokers_ready < ferrymq_cluster_brokers
      for: 10m
      labels:
        severity: warning
    - alert: FerryMQMirrorsOutOfSync
      annotations:
        description: '{{ $value }} mirrors of shards miss, or do not catch up.'
        runbook_url: https://runbooks.example/ferrymq#replicasbehind
        summary: Mirrors of {{ $labels.namespace }}/{{ $labels.messagequeue }} are behind
      expr: sum by (namespace, messagequeue) (ferrymq_shards_mirrors_out_of_sync) >
        0
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQDiskFills
      annotations:
        description: As it fills now. Publishers are held back when it is full.
        runbook_url: https://runbooks.example/ferrymq#volumefills
        summary: The disk of {{ $labels.namespace }}/{{ $labels.pod }} is full within
          a day
      expr: |-
        predict_linear(ferrymq_disk_used_bytes[6h], 24 * 3600) > ferrymq_disk_capacity_bytes
          and ferrymq_disk_used_bytes / ferrymq_disk_capacity_bytes > 0.5
      for: 30m
      labels:
        severity: warning
    - alert: FerryMQScrubbingFoundFault
      annotations:
        description: Scrubbing has found that, and the broker has not put it right by
          itself. It serves on, and ends when that place is read. Its log says where
          it is.
        runbook_url: https://runbooks.example/ferrymq#scrubbing-has-found-a-fault
        summary: Data of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $labels.fault
          }}
      expr: ferrymq_scrub_found == 1
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQDataSetAside
      annotations:
        description: The broker has found damage within the last hour, or is still being
          filled anew after that. Its disk may be failing, and what was set aside takes
          room.
        runbook_url: https://runbooks.example/ferrymq#data-was-set-aside
        summary: Data of {{ $labels.namespace }}/{{ $labels.pod }} was set aside
      expr: max_over_time(ferrymq_data_damaged[1h]) == 1
      labels:
        severity: warning
    - alert: FerryMQBacklogGrows
      annotations:
        description: '{{ $value }} messages wait, more than twice as many as an hour
          ago, for an hour.'
        runbook_url: https://runbooks.example/ferrymq#a-backlog-that-grows
        summary: Consumers of {{ $labels.namespace }}/{{ $labels.messagequeue }} do
          not keep up
      expr: |-
        sum by (namespace, messagequeue) (ferrymq_messages_ready)
            > 2 * sum by (namespace, messagequeue) (ferrymq_messages_ready offset 1h)
          and sum by (namespace, messagequeue) (ferrymq_messages_ready) > 100000
      for: 1h
      labels:
        severity: warning
    - alert: FerryMQUnconsumed
      annotations:
        description: '{{ $value }} queues hold messages that nobody consumes.'
        runbook_url: https://runbooks.example/ferrymq#queues-without-consumers
        summary: Queues of {{ $labels.namespace }}/{{ $labels.messagequeue }} have messages
          and no consumer
      expr: sum by (namespace, messagequeue) (ferrymq_queues_unconsumed) > 0
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQConsumersStuck
      annotations:
        description: The consumers of {{ $value }} queues hold all that their prefetch
          allows, and settle nothing.
        runbook_url: https://runbooks.example/ferrymq#consumers-that-are-stuck
        summary: Consumers of {{ $labels.namespace }}/{{ $labels.messagequeue }} are
          stuck
      expr: sum by (namespace, messagequeue) (ferrymq_queues_stuck) > 0
      for: 5m
      labels:
        severity: warning
    - alert: FerryMQDeadLetters
      annotations:
        description: Messages were rejected or reached their delivery limit. They were
          dead-lettered, or dropped if their queue has no dead-letter exchange.
        runbook_url: https://runbooks.example/ferrymq#dead-letters
        summary: Consumers of {{ $labels.namespace }}/{{ $labels.messagequeue }} have
          given up on messages
      expr: sum by (namespace, messagequeue) (increase(ferrymq_messages_died_total{reason=~"rejected|delivery_limit"}[10m]))
        > 0
      for: 0m
      labels:
        severity: warning
    - alert: FerryMQLoginsRefused
      annotations:
        description: More than one login a second is refused. A client has an old password,
          or somebody is guessing.
        runbook_url: https://runbooks.example/ferrymq#many-logins-are-refused
        summary: '{{ $labels.namespace }}/{{ $labels.messagequeue }} refuses many logins'
      expr: sum by (namespace, messagequeue) (rate(ferrymq_logins_refused_total[5m]))
        > 1
      for: 10m
      labels:
        severity: warning
    - alert: FerryMQCertificateEnds
      annotations:
        description: The certificate for the {{ $labels.purpose }} has {{ $value | humanizeDuration
          }} left.
        runbook_url: https://runbooks.example/ferrymq#a-certificate-that-expires-soon
        summary: A certificate of {{ $labels.namespace }}/{{ $labels.messagequeue }}
          expires within a week
      expr: min by (namespace, messagequeue, purpose) (ferrymq_certificate_expiry_seconds)
        - time() < 604800
      for: 1h
      labels:
        severity: warning
  - name: ferrymq.operator
    rules:
    - alert: FerryMQClusterStalled
      annotations:
        description: The operator cannot get to what the spec asks for. The condition
          Stalled says why, and what to change.
        runbook_url: https://runbooks.example/ferrymq#reasons
        summary: '{{ $labels.namespace }}/{{ $labels.messagequeue }} waits for a person'
      expr: ferrymq_cluster_condition{type="Stalled", status="True"} == 1
      for: 5m
      labels:
        severity: warning
    - alert: FerryMQCertificatesNotValid
      annotations:
        description: Clients with TLS cannot connect, or soon will not, though the cluster
          may be Ready. The condition CertificatesValid says why.
        runbook_url: https://runbooks.example/ferrymq#certificates
        summary: A certificate of {{ $labels.namespace }}/{{ $labels.messagequeue }}
          is not good, or is not renewed
      expr: ferrymq_cluster_condition{type="CertificatesValid", status="False"} == 1
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQNotArchived
      annotations:
        description: What is confirmed now could not be restored. The condition ContinuousArchiving
          says why. It waits on the volumes, up to a quarter of them.
        runbook_url: https://runbooks.example/ferrymq#backups
        summary: '{{ $labels.namespace }}/{{ $labels.messagequeue }} is not archived'
      expr: ferrymq_cluster_condition{type="ContinuousArchiving", status="False"} ==
        1
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQBackupFails
      annotations:
        description: The last backup failed, or is overdue. The condition BackupHealthy
          says which, and why.
        runbook_url: https://runbooks.example/ferrymq#backups
        summary: '{{ $labels.namespace }}/{{ $labels.messagequeue }} has no backup as
          young as it should be'
      expr: ferrymq_cluster_condition{type="BackupHealthy", status="False"} == 1
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQBackupNotRestorable
      annotations:
        description: It was tried, and failed, or was to be tried and was not. The condition
          RestoreVerified says which, and why.
        runbook_url: https://runbooks.example/ferrymq#notrestorable
        summary: The last backup of {{ $labels.namespace }}/{{ $labels.messagequeue
          }} could not be restored
      expr: ferrymq_cluster_condition{type="RestoreVerified", status="False"} == 1
      for: 15m
      labels:
        severity: warning
    - alert: FerryMQOperatorGone
      annotations:
        description: Clusters serve on, and nothing is healed, scaled or updated.
        runbook_url: https://runbooks.example/ferrymq#nobody-looks-after-it
        summary: No operator of FerryMQ acts
      expr: absent(ferrymq_operator_leader == 1)
      for: 10m
      labels:
        severity: warning
    - alert: FerryMQOperatorFails
      annotations:
        description: The operator's log says what the API server or the brokers refuse.
        runbook_url: https://runbooks.example/ferrymq#reconciles-that-fail
        summary: Most reconciles of a {{ $labels.kind }} fail
      expr: |-
        sum by (kind) (rate(ferrymq_operator_reconciles_total{result="error"}[15m]))
          > sum by (kind) (rate(ferrymq_operator_reconciles_total{result="done"}[15m]))
      for: 15m
      labels:
        severity: warning
