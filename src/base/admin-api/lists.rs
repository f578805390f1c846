//! The lists of topics and users, paginated to keep responses small.

use std::{num::NonZeroUsize, time::Duration};

use hyper::Method;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    CallError, Client, Permission, Reason, TopicList, TopicName, TopicPermission, TopicsAfter, UserList, UserView,
    UsersAfter, client::written, limits, routes,
};

/// The maximum number of topics or users in a page.
const PART: usize = 256;

/// The longest that [`Client::topics_after`] waits for an answer: the node itself answers after 5 seconds.
const TOPICS_AFTER_TIMEOUT: Duration = Duration::from_secs(8);

/// A request for one page of a list.
trait Question: Serialize {
    type Part: DeserializeOwned;

    const ROUTE: &'static str;

    fn set_limit(&mut self, limit: Option<NonZeroUsize>);

    /// Returns whether `part` announces more pages but ends no later than the previous page.
    fn is_stuck_at(&self, part: &Self::Part) -> bool;
}

impl Question for TopicsAfter {
    type Part = TopicList;

    const ROUTE: &'static str = routes::TOPICS_AFTER;

    fn set_limit(&mut self, limit: Option<NonZeroUsize>) {
        self.limit = limit;
    }

    fn is_stuck_at(&self, part: &TopicList) -> bool {
        part.next_after().is_some_and(|last| Some(last) <= self.after)
    }
}

impl Question for UsersAfter {
    type Part = UserList;

    const ROUTE: &'static str = routes::USERS_AFTER;

    fn set_limit(&mut self, limit: Option<NonZeroUsize>) {
        self.limit = limit;
    }

    fn is_stuck_at(&self, part: &UserList) -> bool {
        part.next_after().is_some_and(|last| Some(last) <= self.after)
    }
}

impl Client {
    /// Returns the page of topics that follows `after`. Waits up to five seconds for the version of the whole list to
    /// differ from `version`. A node of an earlier build returns all topics.
    ///
    /// # Errors
    ///
    /// [`CallError`].
    pub async fn topics_after(&self, version: String, after: Option<TopicName>) -> Result<TopicList, CallError> {
        self.part(TopicsAfter { version, after, limit: None }, TOPICS_AFTER_TIMEOUT).await
    }

    /// Returns all users, fetched page by page. A node of an earlier build returns them in one response.
    ///
    /// # Errors
    ///
    /// [`CallError`]; [`TooLarge`](CallError::TooLarge) also if the pages together exceed the memory limit.
    pub async fn users(&self) -> Result<Vec<UserView>, CallError> {
        let most = limits::most_of_users(self.is_wary);
        let (mut users, mut bytes, mut after) = (Vec::new(), 0_usize, None);
        loop {
            let part: UserList = match self.part(UsersAfter { after, limit: None }, self.timeout).await {
                Err(CallError::Refused(refusal)) if refusal.reason == Reason::NotFound => break,
                answer => answer?,
            };
            bytes += part.users.iter().map(weight).sum::<usize>();
            if bytes > most {
                return Err(CallError::TooLarge { base: self.base().to_owned(), route: routes::USERS_AFTER, most });
            }
            after = part.next_after();
            users.extend(part.users);
            if after.is_none() {
                return Ok(users);
            }
        }
        self.get(routes::USERS).await
    }

    /// Requests a page, and retries with a smaller one if the response is too large.
    async fn part<Q: Question>(&self, mut question: Q, timeout: Duration) -> Result<Q::Part, CallError> {
        let mut limit = PART;
        let (status, body) = loop {
            question.set_limit(NonZeroUsize::new(limit));
            let body = written(Q::ROUTE, &question)?;
            match self.call(Method::POST, Q::ROUTE, body, timeout).await {
                Err(CallError::TooLarge { .. }) if limit > 1 => limit = limit.div_ceil(4),
                answer => break answer?,
            }
        };
        let part: Q::Part = self.read(Q::ROUTE, status, &body)?;
        if question.is_stuck_at(&part) {
            return Err(self.broken(Q::ROUTE, "it lists the same again and again".to_owned()));
        }
        Ok(part)
    }
}

/// About how many bytes a user takes.
fn weight(view: &UserView) -> usize {
    let declared = view.declared.as_ref().map_or(0, |declared| {
        let owner = declared.owner.iter().flat_map(|owner| [&owner.name, &owner.uid]);
        let permissions = declared.permissions.iter();
        let texts = permissions.flat_map(|it| [&it.virtual_host, &it.configure, &it.write, &it.read]).chain(owner);
        let topics = &declared.restrictions.topic_permissions;
        let texts = texts.chain(topics.iter().flat_map(|it| [&it.virtual_host, &it.exchange, &it.write, &it.read]));
        declared.password_version.len()
            + topics.capacity() * size_of::<TopicPermission>()
            + declared.permissions.capacity() * size_of::<Permission>()
            + texts.map(String::len).sum::<usize>()
    });
    size_of::<UserView>() + view.name.len() + declared
}
