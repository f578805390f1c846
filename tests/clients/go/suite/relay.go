package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
)

// The tests of recovery list and drop their connections by RabbitMQ's management API, always at this address.
const management = "127.0.0.1:15672"

// startRelay passes connections on to the broker, and answers those two calls by cutting the connection itself. It
// returns the URI by which clients go through it.
func startRelay(uri string) string {
	address := must(url.Parse(uri))
	broker, listener := address.Host, must(net.Listen("tcp", "127.0.0.1:0"))
	var named sync.Map
	go func() {
		for {
			go relay(must(listener.Accept()), must(net.Dial("tcp", broker)).(*net.TCPConn), &named)
		}
	}()
	http.HandleFunc("GET /api/connections/", func(response http.ResponseWriter, _ *http.Request) {
		var all []any
		for name := range named.Range {
			all = append(all, map[string]any{"name": name, "client_properties": map[string]any{"connection_name": name}})
		}
		json.NewEncoder(response).Encode(all)
	})
	http.HandleFunc("DELETE /api/connections/{name}", func(response http.ResponseWriter, request *http.Request) {
		if server, found := named.Load(request.PathValue("name")); found {
			// The broker learns of it first, as if it had closed the connection itself.
			server.(*net.TCPConn).CloseWrite()
		} else {
			http.NotFound(response, request)
		}
	})
	go http.Serve(must(net.Listen("tcp", management)), nil)
	address.Host = listener.Addr().String()
	return address.String()
}

func relay(client net.Conn, server *net.TCPConn, named *sync.Map) {
	go func() {
		defer server.CloseWrite()
		sent := io.TeeReader(client, server)
		name := connectionName(sent)
		named.Store(name, server)
		defer named.CompareAndDelete(name, server)
		io.Copy(io.Discard, sent)
	}()
	io.Copy(client, server)
	client.Close()
	server.Close()
}

// connectionName reads the protocol header and connection.start-ok, and returns the name that the client gave, if any.
func connectionName(sent io.Reader) string {
	var head struct {
		ProtocolTypeAndChannel [11]byte
		Size                   uint32
	}
	if binary.Read(sent, binary.BigEndian, &head) != nil {
		return ""
	}
	payload, _ := io.ReadAll(io.LimitReader(sent, int64(head.Size)))
	_, value, _ := bytes.Cut(payload, []byte("connection_nameS"))
	if len(value) < 4 {
		return ""
	}
	return string(value[4:min(len(value), 4+int(binary.BigEndian.Uint32(value)))])
}
