use std::time::Duration;

use super::*;

const BERLIN: &str = "Europe/Berlin";
const SPRING: (&str, &str) = ("2025-03-30T00:00:00+01:00", "2025-03-31T00:00:00+02:00");
const AUTUMN: (&str, &str) = ("2025-10-26T00:00:00+02:00", "2025-10-27T00:00:00+01:00");

fn spec(line: &str, zone: &str) -> ScheduleSpec {
    ScheduleSpec { cron: Some(line.to_owned()), timezone: Some(zone.to_owned()), ..ScheduleSpec::default() }
}

fn cron(line: &str, zone: &str) -> Result<Timing, String> {
    Timing::new(&spec(line, zone), 0, &mut TimeZones::default())
}

fn ms(text: &str) -> u64 {
    to_ms(text.parse().unwrap()).unwrap()
}

/// The ticks in a range, as local times in this format. Checks that a search from any time between them finds them.
fn format_ticks(line: &str, zone: &str, (from, until): (&str, &str), format: &str) -> String {
    let timing = cron(line, zone).unwrap();
    let ticks = iter::successors(timing.next_after(ms(from) - 1), |tick| timing.next_after(*tick));
    let ticks: Vec<_> = ticks.take_while(|tick| *tick < ms(until)).collect();
    for pair in ticks.windows(2) {
        for time in (pair[0]..pair[1]).step_by(600_000).take(24).chain([pair[1] - 1]) {
            assert_eq!((timing.last_until(time), timing.next_after(time)), (Some(pair[0]), Some(pair[1])), "{line}");
        }
    }
    let zone = TimeZones::default().get(zone).unwrap();
    let show = |tick: &u64| to_time(*tick).unwrap().to_zoned_datetime(zone.clone()).strftime(format).to_string();
    ticks.iter().map(show).collect::<Vec<_>>().join(" ")
}

fn times(line: &str, zone: &str, range: (&str, &str)) -> String {
    format_ticks(line, zone, range, "%H:%M%:z")
}

#[test]
fn times_of_the_day_fire_once_when_the_clock_changes() {
    for (line, spring, autumn) in [
        ("30 2 * * *", "03:00+02:00", "02:30+02:00"),
        ("0 30 2 * * *", "03:00+02:00", "02:30+02:00"),
        ("30 2,14 * * *", "03:00+02:00 14:30+02:00", "02:30+02:00 14:30+01:00"),
        ("0,30 2 * * *", "03:00+02:00", "02:00+02:00 02:30+02:00"),
        ("0/30 2 * * *", "03:00+02:00", "02:00+02:00 02:30+02:00"),
        ("0 1-3 * * *", "01:00+01:00 03:00+02:00", "01:00+02:00 02:00+02:00 03:00+01:00"),
        ("30 0-4/2 * * *", "00:30+01:00 03:00+02:00 04:30+02:00", "00:30+02:00 02:30+02:00 04:30+01:00"),
    ] {
        assert_eq!(times(line, BERLIN, SPRING), spring, "{line}");
        assert_eq!(times(line, BERLIN, AUTUMN), autumn, "{line}");
    }
}

#[test]
fn a_gap_can_be_short_and_can_start_or_end_at_midnight() {
    for (line, zone, from, until, expected) in [
        ("@daily", "America/Sao_Paulo", "2018-11-03T12:00:00Z", "2018-11-04T12:00:00Z", "01:00-02:00"),
        ("15 2 * * *", "Australia/Lord_Howe", "2025-10-04T00:00:00Z", "2025-10-05T00:00:00Z", "02:30+11:00"),
        ("30 23 * * SAT", "America/Nuuk", "2025-03-29T00:00:00Z", "2025-03-31T00:00:00Z", "00:00-01:00"),
    ] {
        assert_eq!(times(line, zone, (from, until)), expected, "{zone}");
    }
}

#[test]
fn lines_that_start_with_a_star_follow_the_clock() {
    assert_eq!(times("*/30 2 * * *", BERLIN, SPRING), "");
    assert_eq!(times("*/30 2 * * *", BERLIN, AUTUMN), "02:00+02:00 02:30+02:00 02:00+01:00 02:30+01:00");
    for line in ["0 * * * *", "@hourly", "0 /1 * * *", "0 0 * * * *"] {
        let count = |day| times(line, BERLIN, day).split(' ').count();
        assert_eq!((count(SPRING), count(AUTUMN)), (23, 25), "{line}");
    }
}

#[test]
fn the_usual_spellings_are_read() {
    let hour = ("2026-01-01T00:00:00Z", "2026-01-01T01:00:00Z");
    for (line, minutes) in
        [("0/20 * * * *", "00 20 40"), ("5/15 * * * *", "05 20 35 50"), (" /30\t* * * ?\r\n", "00 30")]
    {
        assert_eq!(format_ticks(line, "utc", hour, "%M"), minutes, "{line}");
    }
    // January 2026 starts on a Thursday.
    let days = ("2026-01-01T00:00:00Z", "2026-01-13T00:00:00Z");
    for (line, expected) in [
        ("0 0 2/5 * *", "02 07 12"),
        ("0 0 * jan sat-sun", "03 04 10 11"),
        ("0 0 * * 7", "04 11"),
        ("0 0 1 * MON", "01 05 12"),
        ("0 0 */10 * MON", "01 05 11 12"),
        ("0 0 */2 * +MON", "05"),
    ] {
        assert_eq!(format_ticks(line, "UTC", days, "%d"), expected, "{line}");
    }
}

#[test]
fn invalid_lines_and_zones_are_named_and_impossible_days_have_no_tick() {
    for (line, words) in [
        ("every day", "cron: \"every day\""),
        ("@every 5m", "every = "),
        ("CRON_TZ=Asia/Tokyo 0 6 * * *", "timezone = "),
        ("0/15 * * * ? *", "AWS"),
        ("0 10 ? * 2 *", "AWS"),
    ] {
        assert!(cron(line, "UTC").unwrap_err().contains(words), "{line}");
    }
    assert!(cron("* * * * *", "Mars/Base").unwrap_err().starts_with("timezone: \"Mars/Base\""));
    assert_eq!(cron("0 0 30 2 *", "UTC").unwrap().next_after(ms("2026-01-01T00:00:00Z")), None);
}

#[test]
fn the_last_tick_and_the_next_one_enclose_a_time() {
    let every = ScheduleSpec { every: Some(Duration::from_secs(10)), ..ScheduleSpec::default() };
    let every = Timing::new(&every, 1_500, &mut TimeZones::default()).unwrap();
    assert_eq!(
        (every.next_after(0), every.next_after(11_499), every.next_after(11_500)),
        (Some(11_500), Some(11_500), Some(21_500))
    );
    assert_eq!((every.last_until(11_499), every.last_until(11_500)), (None, Some(11_500)));
    let seconds = cron("* * * * * *", "UTC").unwrap();
    assert_eq!((seconds.next_after(9_999), seconds.next_after(10_000)), (Some(10_000), Some(11_000)));
    assert_eq!((seconds.last_until(9_999), seconds.last_until(10_000)), (Some(9_000), Some(10_000)));
    assert_eq!(seconds.count(10_000, 13_000), 3);
    assert_eq!(seconds.count(10_000, u64::MAX), 1_000);
}

#[test]
#[ignore = "needs python3 with the packages cronsim and tzdata, and takes some minutes"]
fn ticks_equal_those_of_cronsim() {
    let script = include_str!("cronsim_cases.py");
    let output = std::process::Command::new("python3").args(["-c", script]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let cases = String::from_utf8(output.stdout).unwrap();

    let mut zones = TimeZones::default();
    let mut differs = |case: &&str| {
        let [line, zone, seconds] = case.split('|').collect::<Vec<_>>().try_into().unwrap();
        let timing = Timing::new(&spec(line, zone), 0, &mut zones).unwrap();
        let times: Vec<_> = seconds.split(' ').map(|second| second.parse::<u64>().unwrap() * 1_000).collect();
        let is_forward = |pair: &[u64]| timing.next_after(pair[0]) == Some(pair[1]);
        let is_backward = |pair: &[u64]| timing.last_until(pair[1] - 1) == Some(pair[0]);
        !(times.windows(2).all(is_forward) && times[1..].windows(2).all(is_backward))
    };
    let different: Vec<_> = cases.lines().filter(&mut differs).collect();
    println!("{} of {} cases differ", different.len(), cases.lines().count());
    assert!(different.is_empty() && !cases.is_empty(), "{:#?}", &different[..different.len().min(20)]);
}
