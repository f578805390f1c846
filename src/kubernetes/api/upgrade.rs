//! When brokers that serve may be restarted, and who has to agree.

use std::{fmt, time::Duration};

use cronexpr::{Crontab, FallbackTimezoneOption, MakeTimestamp, ParseOptions};
use jiff::{
    SignedDuration, Timestamp,
    civil::DateTime,
    fmt::temporal::DateTimeParser,
    tz::{Offset, TimeZone},
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Problem, TimeSpan, sentence};

/// Over how many changes of the clocks a window is looked for: those of years. Clocks may leave out its time again and again.
const MOST_CHANGES: usize = 16;

/// When brokers that serve may be restarted, and who has to agree. A broker that serves nothing is replaced at any time.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpgradeSpec {
    /// The only times at which restarts begin. Default: any time. Where there are some, a newer operator moves brokers
    /// whose image the spec does not name to its own image in them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,

    /// Whether a person has to agree. With `Manual` nothing that restarts brokers begins until the plan in the status is
    /// approved: `kubectl annotate mq/NAME --overwrite ferrymq.io/approved-plan=ID`.
    #[serde(default)]
    pub approval: Approval,
}

/// A time at which restarts may begin.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// When it opens, as in a crontab: minute, hour, day of the month, month, day of the week.
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new(r"self.matches('^\\s*(\\S+\\s+){4}\\S+\\s*$')").message(sentence::WINDOW_CRON))]
    pub cron: String,

    /// How long it stays open, such as `2h`.
    pub duration: TimeSpan,

    /// Where the clock hangs, such as `Europe/Berlin`. Default: UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
}

/// Whether a person has to agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum Approval {
    /// Nobody is asked.
    #[default]
    Automatic,
    /// Somebody approves each plan.
    Manual,
}

/// [`UpgradeSpec`], checked.
#[derive(Debug, Clone, PartialEq, Default)]
#[non_exhaustive]
pub struct UpgradePolicy {
    /// The only times at which restarts begin; any, where there are none.
    pub windows: Vec<Window>,
    /// Whether a person has to agree.
    pub approval: Approval,
}

/// [`MaintenanceWindow`], checked.
#[derive(Clone)]
pub struct Window {
    /// As it was written, with its time zone: what two windows are compared by.
    text: String,
    /// By the clocks of its zone.
    opens: Times,
    zone: TimeZone,
    stays: SignedDuration,
}

impl fmt::Debug for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {:#}", self.text, self.stays)
    }
}

impl PartialEq for Window {
    fn eq(&self, other: &Self) -> bool {
        (&self.text, self.stays) == (&other.text, other.stays)
    }
}

impl UpgradePolicy {
    pub(crate) fn check(spec: &UpgradeSpec, problems: &mut Vec<Problem>) -> Self {
        if spec.maintenance_windows.len() > 16 {
            problems.push(Problem::new("spec.upgrade.maintenanceWindows", sentence::WINDOWS_TOO_MANY));
        }
        let windows = spec.maintenance_windows.iter().enumerate();
        Self {
            windows: windows.filter_map(|(index, window)| Window::check(window, index, problems)).collect(),
            approval: spec.approval,
        }
    }

    /// Whether restarts may begin at this time, as far as windows say.
    #[must_use]
    pub fn is_open(&self, now: Timestamp) -> bool {
        self.windows.is_empty() || self.windows.iter().any(|window| window.is_open(now))
    }

    /// When the next window opens after this time.
    #[must_use]
    pub fn next_opening(&self, now: Timestamp) -> Option<Timestamp> {
        self.windows.iter().filter_map(|window| window.opens_after(now)).min()
    }
}

impl Window {
    fn check(window: &MaintenanceWindow, index: usize, problems: &mut Vec<Problem>) -> Option<Self> {
        let field = |name: &str| format!("spec.upgrade.maintenanceWindows[{index}].{name}");
        let stays = match window.duration.duration() {
            Ok(stays) if (Duration::from_secs(60)..=Duration::from_secs(7 * 86_400)).contains(&stays) => {
                SignedDuration::try_from(stays).ok()
            }
            Ok(_) => {
                problems.push(Problem::new(field("duration"), sentence::WINDOW_DURATION));
                None
            }
            Err(error) => {
                problems.push(Problem::new(field("duration"), error.to_string()));
                None
            }
        };
        let zone = window.time_zone.as_deref().unwrap_or_default();
        let text = format!("{} {zone}", window.cron).trim_end().to_owned();
        match (crontab(&window.cron), time_zone(zone.trim())) {
            (Ok(opens), Ok(zone)) => Some(Self { text, opens, zone, stays: stays? }),
            (Err(why), _) | (_, Err(why)) => {
                let why = if why.is_empty() { String::new() } else { format!(": {why}") };
                problems.push(Problem::new(field("cron"), format!("{}{why}", sentence::WINDOW_CRON)));
                None
            }
        }
    }

    fn is_open(&self, now: Timestamp) -> bool {
        let Ok(since) = now.checked_sub(self.stays) else { return false };
        self.opens_after(since).is_some_and(|opened| opened <= now)
    }

    /// From one change of the clocks to the next. The crontab is not told of the zone: its search never ends where clocks are put
    /// back by a part of an hour.
    fn opens_after(&self, time: Timestamp) -> Option<Timestamp> {
        let (mut after, mut offset) = (time, self.zone.to_offset(time));
        for change in self.zone.following(time).take(MOST_CHANGES) {
            let opens = self.opens_at_offset(after, offset)?;
            if opens < change.timestamp() {
                return Some(opens);
            }
            after = change.timestamp().checked_sub(SignedDuration::from_secs(1)).ok()?;
            offset = change.offset();
        }
        self.opens_at_offset(after, offset)
    }

    /// When it opens next by clocks that stay so far ahead of UTC.
    fn opens_at_offset(&self, after: Timestamp, offset: Offset) -> Option<Timestamp> {
        let ahead = offset.duration_since(Offset::UTC);
        next_time(&self.opens, after.checked_add(ahead).ok()?)?.checked_sub(ahead).ok()
    }
}

/// The zone of this name; UTC where that is empty.
fn time_zone(name: &str) -> Result<TimeZone, String> {
    if name.is_empty() {
        return Ok(TimeZone::UTC);
    }
    DateTimeParser::new().parse_time_zone(name).map_err(|_| format!("there is no time zone {name}"))
}

/// Times, as a crontab says them, in UTC.
#[derive(Clone)]
pub(crate) struct Times {
    all: Crontab,
    /// The same from 25 to 31 December, said without `L`, where it has one: cronexpr 1.7 knows the end of a month by a higher
    /// month behind it, and so finds none in December.
    end_of_year: Option<Crontab>,
}

/// The times of a crontab of five fields. An error says why not, where there is more to say than that they are not five.
pub(crate) fn crontab(cron: &str) -> Result<Times, String> {
    let fields: Vec<&str> = cron.split_ascii_whitespace().collect();
    let &[minute, hour, day, month, weekday] = fields.as_slice() else { return Err(String::new()) };
    let parse = |cron: &str| {
        let mut options = ParseOptions::default();
        options.fallback_timezone_option = FallbackTimezoneOption::UTC;
        let times = cronexpr::parse_crontab_with(cron, options);
        times.map_err(|error| error.to_string().lines().map(str::trim).collect::<Vec<_>>().join(" "))
    };
    let all = parse(cron.trim_end())?;
    let end_of_year = (day.contains('L') || weekday.contains('L'))
        .then(|| parse(&format!("{minute} {hour} {} {month} {}", day.replace('L', "31"), weekday.replace('L', ""))));
    Ok(Times { all, end_of_year: end_of_year.transpose()? })
}

/// The first of the times after this one.
pub(crate) fn next_time(times: &Times, time: Timestamp) -> Option<Timestamp> {
    let next = search(&times.all, time);
    let Some(end_of_year) = &times.end_of_year else { return next };
    let year_of = |time: Timestamp| Offset::UTC.to_datetime(time).year();
    let last_year = next.map_or(year_of(time) + 4, year_of);
    let in_december = (year_of(time)..=last_year).find_map(|year| {
        let eve = Offset::UTC.to_timestamp(DateTime::new(year, 12, 24, 23, 59, 0, 0).ok()?).ok()?;
        search(end_of_year, time.max(eve)).filter(|found| year_of(*found) == year)
    });
    next.into_iter().chain(in_december).min()
}

fn search(times: &Crontab, time: Timestamp) -> Option<Timestamp> {
    // It looks four years ahead, and panics where the calendar ends before.
    time.checked_add(SignedDuration::from_hours(5 * 365 * 24)).ok()?;
    times.find_next(MakeTimestamp(time)).ok().map(|zoned| zoned.timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(windows: &[(&str, &str, Option<&str>)]) -> (UpgradePolicy, Vec<String>) {
        let windows = windows.iter().map(|(cron, duration, zone)| MaintenanceWindow {
            cron: (*cron).to_owned(),
            duration: TimeSpan((*duration).to_owned()),
            time_zone: zone.map(str::to_owned),
        });
        let spec = UpgradeSpec { maintenance_windows: windows.collect(), approval: Approval::Automatic };
        let mut problems = Vec::new();
        let policy = UpgradePolicy::check(&spec, &mut problems);
        (policy, problems.into_iter().map(|problem| problem.to_string()).collect())
    }

    fn at(time: &str) -> Timestamp {
        time.parse().unwrap()
    }

    #[test]
    fn a_window_is_open_from_its_minute_on_for_as_long_as_it_says() {
        // 2026-11-22 is a Sunday.
        let (policy, problems) = policy(&[("0 3 * * 0", "2h", None)]);
        assert_eq!(problems, [""; 0]);
        for (time, open) in [
            ("2026-11-22T02:59:59Z", false),
            ("2026-11-22T03:00:00Z", true),
            ("2026-11-22T04:59:59Z", true),
            ("2026-11-22T05:00:00Z", false),
            ("2026-11-23T03:30:00Z", false),
        ] {
            assert_eq!(policy.is_open(at(time)), open, "{time}");
        }
        assert_eq!(policy.next_opening(at("2026-11-22T03:00:00Z")), Some(at("2026-11-29T03:00:00Z")));
    }

    #[test]
    fn a_window_follows_the_clocks_of_its_zone() {
        let (policy, _) = policy(&[("30 2 * * *", "30m", Some("Europe/Berlin"))]);
        assert!(policy.is_open(at("2026-11-22T01:45:00Z")));
        assert!(policy.is_open(at("2026-07-22T00:45:00Z")));
        assert!(!policy.is_open(at("2026-07-22T01:45:00Z")));
    }

    #[test]
    fn a_window_is_found_where_clocks_are_put_back_by_half_an_hour() {
        // There 02:00 becomes 01:30 on Sunday, 2027-04-04.
        let (policy, _) = policy(&[("0 3 * * 0", "2h", Some("Australia/Lord_Howe"))]);
        let (tell, told) = std::sync::mpsc::channel();
        std::thread::spawn(move || tell.send(policy.next_opening(at("2027-04-03T00:00:00Z"))));
        let next = told.recv_timeout(Duration::from_secs(5)).expect("the operator does nothing else any more");
        assert_eq!(next, Some(at("2027-04-03T16:30:00Z")));
    }

    #[test]
    fn no_time_comes_after_one_at_the_end_of_the_calendar() {
        // A status may say any time.
        let (policy, _) = policy(&[("0 3 * * 0", "2h", None)]);
        assert_eq!(policy.next_opening(at("9999-01-01T00:00:00Z")), None);
    }

    #[test]
    fn december_has_a_last_day_and_a_last_friday() {
        for (cron, after, next) in [
            ("0 3 L * *", "2026-11-01T00:00:00Z", "2026-11-30T03:00:00Z"),
            ("0 3 L * *", "2026-11-30T03:00:00Z", "2026-12-31T03:00:00Z"),
            ("0 3 L * *", "2026-12-31T03:00:00Z", "2027-01-31T03:00:00Z"),
            ("0 3 L 12 *", "2026-12-31T03:00:00Z", "2027-12-31T03:00:00Z"),
            ("0 3 L 6 *", "2026-12-01T00:00:00Z", "2027-06-30T03:00:00Z"),
            ("0 0 * * 5L", "2026-12-01T00:00:00Z", "2026-12-25T00:00:00Z"),
            ("0 0 * * 5L", "2026-12-25T00:00:00Z", "2027-01-29T00:00:00Z"),
            ("0 0 * * 4L", "2026-12-01T00:00:00Z", "2026-12-31T00:00:00Z"),
        ] {
            let (policy, _) = policy(&[(cron, "2h", None)]);
            assert_eq!(policy.next_opening(at(after)), Some(at(next)), "{cron} after {after}");
        }
    }

    #[test]
    fn without_windows_any_time_is_right() {
        let (policy, _) = policy(&[]);
        assert!(policy.is_open(at("2026-11-22T01:45:00Z")));
        assert_eq!(policy.next_opening(at("2026-11-22T01:45:00Z")), None);
    }

    #[test]
    fn what_is_no_window_is_told_by_its_field() {
        let (_, problems) = policy(&[
            ("0 3 * *", "2h", None),
            ("61 3 * * *", "2h", None),
            ("0 3 * * *", "soon", None),
            ("0 3 * * *", "10s", None),
            ("0 3 * * *", "2h", Some("Atlantis")),
        ]);
        let fields: Vec<&str> = problems.iter().filter_map(|problem| problem.split(": ").next()).collect();
        assert_eq!(
            fields,
            ["0].cron", "1].cron", "2].duration", "3].duration", "4].cron"]
                .map(|field| format!("spec.upgrade.maintenanceWindows[{field}"))
        );
    }
}
