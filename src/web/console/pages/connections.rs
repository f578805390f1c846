//! Connections, and what the program behind one of them does.

use axum::response::Response;
use ferrymq_overseer::{Channel, ClientFilter, Connection, Consumer, Error, Query, Result, Role};
use maud::{Markup, html};

use super::{
    Page, Section,
    format::{age, bytes, count, moment, yes_or_no},
    url::{Url, parameter},
    view::{
        self,
        grid::{
            Column::{Number, Short, Text, Wide},
            Grid,
        },
        paging::{self, Paging},
    },
};
use crate::{Request, diagnosis::Severity};

pub(super) async fn list(request: &Request) -> Result<Response> {
    let (paging, all) = (Paging::list(request), ClientFilter::default());
    let (hosts, listing) = tokio::join!(paging::hosts(request), request.access.connections(&paging.query, &all));
    let none = view::empty("There are no connections.", "A program appears here as soon as it has logged in.");
    let content =
        paging::filter(request, "Filter by name, address or user", &hosts, paging.show(&listing, &grid, none));
    let about = if request.access.principal().has(Role::Monitoring) { "" } else { "You see only your own." };
    Ok(Page::new(Section::Connections, "Connections").about(about).live().show(request, content))
}

pub(super) fn grid(connections: &[Connection]) -> Grid {
    let mut grid = Grid::new(&[
        Wide("Client"),
        Short("State"),
        Text("User"),
        Text("Broker"),
        Short("TLS"),
        Number("Channels"),
        Number("Age"),
    ]);
    for connection in connections {
        let origin = &connection.origin;
        let (severity, state) =
            if connection.blocked { (Severity::Critical, "Blocked") } else { (Severity::Good, "Open") };
        grid.row(&[
            &view::captioned(&view::client(origin), &library(connection)),
            &view::badge(severity, state),
            &view::captioned(&origin.user, &origin.peer_host),
            &origin.node,
            &yes_or_no(connection.tls),
            &connection.channels,
            &age(connection.connected_at),
        ]);
    }
    grid
}

fn library(connection: &Connection) -> String {
    let said = ["product", "version"].into_iter().filter_map(|key| connection.client_properties.get(key)?.as_str());
    format!("{:.80}", said.collect::<Vec<_>>().join(" "))
}

/// Selects the connection that the address names. Without a name it selects none.
pub(super) fn named(request: &Request) -> ClientFilter {
    ClientFilter { connection: Some(parameter(request, "name").to_owned()), ..ClientFilter::default() }
}

pub(super) fn gone() -> Error {
    Error::NotFound("this connection is no longer open".to_owned())
}

/// Returns an error if there are brokers that did not answer.
pub(super) fn silence(silent: &[String]) -> Option<Error> {
    (!silent.is_empty()).then(|| Error::Unavailable(format!("{} did not answer", silent.join(", "))))
}

pub(super) async fn find(request: &Request) -> Result<Connection> {
    let mut listing = request.access.connections(&Query { limit: 1, ..Query::default() }, &named(request)).await?;
    listing.rows.pop().ok_or_else(|| silence(&listing.silent).unwrap_or_else(gone))
}

pub(super) async fn page(request: &Request) -> Result<Response> {
    let (access, filter) = (&request.access, named(request));
    let (of_channels, of_consumers) = (Paging::part(request, "channels", 20), Paging::part(request, "consumers", 20));
    let (connection, open, subscribed) = tokio::join!(
        find(request),
        access.channels(&of_channels.query, &filter),
        access.consumers(&of_consumers.query, &filter)
    );
    let connection = connection?;
    let content = html! {
        @if connection.blocked {
            (view::banner(Severity::Critical, "Its publishes are held back.", "The overview says what is running out."))
        }
        (view::figures(&[
            ("Open for", Some(age(connection.connected_at))),
            ("Channels", Some(count(connection.channels.into()))),
            ("From the client", Some(bytes(connection.received_bytes))),
            ("To the client", Some(bytes(connection.sent_bytes))),
        ]))
        (view::card("Channels", of_channels.show(&open, &channels, view::empty("It has no open channel.", ""))))
        (view::card("Consumers", of_consumers.show(&subscribed, &consumers, view::empty("It has no consumer.", ""))))
        div.pair {
            (view::card("Details", details(&connection)))
            (view::card("Client properties", view::entries(&connection.client_properties, "The client sent none.")))
        }
    };
    let (principal, origin) = (access.principal(), &connection.origin);
    let actions = html! {
        @if principal.has(Role::Administrator) || *principal.identity.user == *origin.user {
            a.button href=(Url::new("/connection/close").with("name", &origin.name)) { "Close…" }
        }
    };
    let page = Page::new(Section::Connections, &view::client_name(origin)).about(&origin.name);
    Ok(page.actions(actions).live().show(request, content))
}

fn details(connection: &Connection) -> Markup {
    let heartbeat = if connection.heartbeat == 0 { "None".to_owned() } else { format!("{} s", connection.heartbeat) };
    view::facts(&[
        ("User", &connection.origin.user),
        ("Virtual host", &connection.origin.vhost),
        ("Broker", &connection.origin.node),
        ("Protocol", &connection.protocol),
        ("TLS", &yes_or_no(connection.tls)),
        ("Opened (UTC)", &moment(connection.connected_at)),
        ("Heartbeat", &heartbeat),
        ("Largest frame", &bytes(connection.frame_max.into())),
    ])
}

fn prefetch(limit: u16) -> String {
    if limit == 0 { "No limit".to_owned() } else { count(limit.into()) }
}

fn channels(channels: &[Channel]) -> Grid {
    let mut grid = Grid::new(&[
        Short("Channel"),
        Short("Mode"),
        Number("Published"),
        Number("Unconfirmed"),
        Number("Delivered"),
        Number("Holds"),
        Number("Prefetch"),
    ]);
    for channel in channels {
        let mode = match (channel.confirm, channel.transactional) {
            (true, _) => "Confirms",
            (_, true) => "Transactions",
            _ => "Plain",
        };
        let oldest = channel.oldest_delivery_at.map(|time| format!("oldest {}", age(time))).unwrap_or_default();
        grid.row(&[
            &format!("Channel {}", channel.number),
            &mode,
            &count(channel.published),
            &count(channel.unconfirmed),
            &count(channel.delivered),
            &view::captioned(&count(channel.unacknowledged), &oldest),
            &prefetch(channel.prefetch),
        ]);
    }
    grid
}

pub(super) fn consumers(consumers: &[Consumer]) -> Grid {
    let mut grid = Grid::new(&[
        Wide("Consumer"),
        Text("Queue"),
        Short("State"),
        Short("Acknowledges"),
        Number("Channel"),
        Number("Prefetch"),
    ]);
    for consumer in consumers {
        let (severity, state) =
            if consumer.active { (Severity::Good, "Active") } else { (Severity::Neutral, "Standby") };
        grid.row(&[
            &view::captioned(&view::client(&consumer.origin), &consumer.tag),
            &view::link("/queue", &consumer.origin.vhost, &consumer.queue),
            &view::badge(severity, state),
            &yes_or_no(consumer.ack_required),
            &consumer.channel,
            &prefetch(consumer.prefetch),
        ]);
    }
    grid
}
