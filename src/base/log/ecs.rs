//! Writes each event as one line of JSON in the Elastic Common Schema, with dotted names.

use std::{collections::BTreeMap, fmt};

use serde_json::Value;
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{
    fmt::{
        FmtContext, FormatEvent, FormatFields, FormattedFields,
        format::Writer,
        time::{FormatTime, SystemTime},
    },
    registry::LookupSpan,
};

const ECS_VERSION: &str = "8.11.0";

pub(crate) struct Ecs {
    pub(crate) service: &'static str,
    pub(crate) node: Option<String>,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>, N: for<'a> FormatFields<'a> + 'static> FormatEvent<S, N> for Ecs {
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut fields = Fields::default();
        fields.set("ecs.version", ECS_VERSION.into());
        fields.set("log.logger", event.metadata().target().into());
        fields.set("service.name", self.service.into());
        if let Some(node) = &self.node {
            fields.set("service.node.name", node.as_str().into());
        }
        // The operator's span says which object is being reconciled.
        let spans: Vec<String> = (context.event_scope().into_iter().flatten())
            .filter_map(|span| Some(format!("{}: {}", span.name(), span.extensions().get::<FormattedFields<N>>()?)))
            .collect();
        if !spans.is_empty() {
            fields.set("spans", spans.into());
        }
        event.record(&mut fields);

        // These three come first, for people who read the raw lines.
        out.write_str(r#"{"@timestamp":""#)?;
        SystemTime.format_time(&mut out)?;
        let level = event.metadata().level().as_str().to_ascii_lowercase();
        write!(
            out,
            r#"","log.level":"{level}","message":{}"#,
            fields.0.remove("message").unwrap_or_else(|| "".into())
        )?;
        for (name, value) in fields.0 {
            write!(out, ",{}:{value}", Value::from(name))?;
        }
        writeln!(out, "}}")
    }
}

#[derive(Default)]
struct Fields(BTreeMap<String, Value>);

impl Fields {
    /// A dotted name is taken to be the schema's. Any other that the schema has no name for goes below `ferrymq`.
    fn set(&mut self, name: &str, value: Value) {
        let name = match name {
            "error" => "error.message".to_owned(),
            "user" => "user.name".to_owned(),
            // Events of libraries that use the `log` crate have these.
            "log.target" => "log.logger".to_owned(),
            "log.file" | "log.line" | "log.module_path" => return,
            _ if name == "message" || name.contains('.') => name.to_owned(),
            _ => format!("ferrymq.{name}"),
        };
        // A queue's message number may be called `message` too, and follows the sentence.
        let name = if name == "message" && self.0.contains_key(&name) { "ferrymq.message".to_owned() } else { name };
        self.0.insert(name, value);
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.set(field.name(), format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.set(field.name(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field.name(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field.name(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.set(field.name(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field.name(), value.into());
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Mutex};

    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_is_one_line_with_the_names_of_the_schema() {
        let (reader, writer) = io::pipe().unwrap();
        let format = Ecs { service: "ferrymq", node: Some("orders-1".into()) };
        let log = tracing_subscriber::fmt().with_ansi(false).with_writer(Mutex::new(writer)).event_format(format);
        tracing::subscriber::with_default(log.finish(), || {
            let _span = tracing::info_span!("reconciling", object = %"shop/orders").entered();
            tracing::warn!(user = "a\"\nb", error = %"no", source.ip = "::1", shard = 7, message = 3, "it is refused");
        });
        let text = io::read_to_string(reader).unwrap();
        assert_eq!(text.lines().count(), 1);
        let mut line: Value = serde_json::from_str(&text).unwrap();
        assert!(line["@timestamp"].take().as_str().unwrap().ends_with('Z'));
        let expected = json!({
            "@timestamp": null, "log.level": "warn", "message": "it is refused", "ecs.version": ECS_VERSION,
            "log.logger": module_path!(), "service.name": "ferrymq", "service.node.name": "orders-1",
            "user.name": "a\"\nb", "error.message": "no", "source.ip": "::1", "ferrymq.shard": 7, "ferrymq.message": 3,
            "ferrymq.spans": ["reconciling: object=shop/orders"],
        });
        assert_eq!(line, expected);
    }
}
