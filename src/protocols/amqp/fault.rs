//! Protocol errors (section 1.2 of the specification), and the reasons why a connection ends.

use std::io;

use crate::codec::{DecodeError, FrameError};

/// A reply code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    NoRoute = 312,
    ConnectionForced = 320,
    AccessRefused = 403,
    NotFound = 404,
    ResourceLocked = 405,
    PreconditionFailed = 406,
    FrameError = 501,
    SyntaxError = 502,
    CommandInvalid = 503,
    ChannelError = 504,
    UnexpectedFrame = 505,
    ResourceError = 506,
    NotAllowed = 530,
    NotImplemented = 540,
    InternalError = 541,
}

impl Code {
    pub(crate) fn number(self) -> u16 {
        self as u16
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NoRoute => "NO_ROUTE",
            Self::ConnectionForced => "CONNECTION_FORCED",
            Self::AccessRefused => "ACCESS_REFUSED",
            Self::NotFound => "NOT_FOUND",
            Self::ResourceLocked => "RESOURCE_LOCKED",
            Self::PreconditionFailed => "PRECONDITION_FAILED",
            Self::FrameError => "FRAME_ERROR",
            Self::SyntaxError => "SYNTAX_ERROR",
            Self::CommandInvalid => "COMMAND_INVALID",
            Self::ChannelError => "CHANNEL_ERROR",
            Self::UnexpectedFrame => "UNEXPECTED_FRAME",
            Self::ResourceError => "RESOURCE_ERROR",
            Self::NotAllowed => "NOT_ALLOWED",
            Self::NotImplemented => "NOT_IMPLEMENTED",
            Self::InternalError => "INTERNAL_ERROR",
        }
    }

    /// Returns whether the cause lies with the broker, and not with the client or its messages.
    pub(crate) fn is_caused_by_broker(self) -> bool {
        matches!(self, Self::ConnectionForced | Self::ResourceError | Self::InternalError)
    }

    /// Whether the error closes only the channel. In the specification a resource error closes the connection. Here it
    /// means that one queue is temporarily unavailable, which does not concern the other channels.
    fn ends_channel_only(self) -> bool {
        matches!(
            self,
            Self::NoRoute
                | Self::AccessRefused
                | Self::NotFound
                | Self::ResourceLocked
                | Self::PreconditionFailed
                | Self::ResourceError
        )
    }
}

/// An error that is reported to the client, and closes its channel or connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Exception {
    pub(crate) code: Code,
    pub(crate) sentence: String,
    /// The class ID and method ID of the failed method, or zeros if there is none.
    pub(crate) method: (u16, u16),
}

impl Exception {
    pub(crate) fn new(code: Code, sentence: impl Into<String>) -> Self {
        Self { code, sentence: sentence.into(), method: (0, 0) }
    }

    pub(crate) fn precondition(sentence: impl Into<String>) -> Self {
        Self::new(Code::PreconditionFailed, sentence)
    }

    pub(crate) fn not_implemented(sentence: impl Into<String>) -> Self {
        Self::new(Code::NotImplemented, sentence)
    }

    /// Creates the error for a connection that the broker closes on its own initiative.
    pub(crate) fn forced(reason: &str) -> Self {
        Self::new(Code::ConnectionForced, format!("broker forced connection closure with reason '{reason}'"))
    }

    /// Sets the failed method, unless it is already set.
    pub(crate) fn at(mut self, method: (u16, u16)) -> Self {
        if self.method == (0, 0) {
            self.method = method;
        }
        self
    }

    /// Whether a declaration or binding was refused for lack of memory, or by the queue limit of its virtual host. These
    /// share their code with mistakes of the client, so only the text distinguishes them.
    pub(crate) fn is_lack_of_room(&self) -> bool {
        let text = &self.sentence;
        text.starts_with("no memory for more ")
            || (text.starts_with("cannot declare queue '") && text.ends_with(") is reached"))
    }

    pub(crate) fn ends_channel_only(&self) -> bool {
        self.code.ends_channel_only()
    }

    /// Returns the reply text. The encoder truncates it to the 255 bytes of a short string.
    pub(crate) fn text(&self) -> String {
        format!("{} - {}", self.code.name(), self.sentence)
    }
}

impl From<DecodeError> for Exception {
    fn from(error: DecodeError) -> Self {
        match error {
            DecodeError::UnknownMethod { .. } => Self::not_implemented(error.to_string()),
            _ => Self::new(Code::SyntaxError, error.to_string()),
        }
    }
}

impl From<FrameError> for Exception {
    fn from(error: FrameError) -> Self {
        Self::new(Code::FrameError, error.to_string())
    }
}

/// Why a connection ends.
#[derive(Debug)]
pub(crate) enum Stop {
    /// An error to report to the client. If it closes only a channel, the connection continues.
    Exception(Exception),
    /// The client closed it, and waits for the answer.
    ClosedByClient,
    /// The client closed it, but its earlier requests did not finish in time. It gets no answer, as that would imply
    /// that they did.
    CutShort,
    /// The client closed the socket.
    Gone,
    /// The client sent a different protocol header, or its login was refused and it does not support being notified of
    /// that.
    Unwelcome,
    /// Nothing was heard from the client for too long.
    Silent,
    /// The client does not read what it is sent, and others need the memory.
    Stuck,
    /// The socket failed.
    Socket(io::Error),
}

impl Stop {
    /// Sets the failed method of an exception, unless it is already set.
    pub(crate) fn at(self, method: (u16, u16)) -> Self {
        match self {
            Self::Exception(exception) => Self::Exception(exception.at(method)),
            other => other,
        }
    }
}

impl From<Exception> for Stop {
    fn from(exception: Exception) -> Self {
        Self::Exception(exception)
    }
}

impl From<DecodeError> for Stop {
    fn from(error: DecodeError) -> Self {
        Self::Exception(error.into())
    }
}

impl From<FrameError> for Stop {
    fn from(error: FrameError) -> Self {
        Self::Exception(error.into())
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // A TLS connection that was cut without a TLS shutdown.
            io::ErrorKind::UnexpectedEof => Self::Gone,
            _ => Self::Socket(error),
        }
    }
}
