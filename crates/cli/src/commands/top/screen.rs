//! What the terminal shows, and how it reacts to keys.

use onrush_api::views::StatsView;
use ratatui::{
    Frame,
    crossterm::event::{Event, KeyCode, KeyModifiers},
    style::{Modifier, Style},
    text::{Line, Text},
};

use super::{
    live_numbers::LatestNumbers,
    routes::{LatestRoutes, TABLES, describe_routes, route_tables},
    tables::{function_lines, node_lines, sort_functions, summary_lines},
};
use crate::{args::SortKey, output};

/// Lines beside those of nodes and functions: the summary, two empty lines, the head of the functions and the keys.
const OTHER_LINES: usize = 6;

pub(super) struct TopScreen {
    stats: StatsView,
    sort: SortKey,
    /// Functions that are scrolled out at the top.
    skipped: usize,
    /// Why the numbers are not current.
    problem: Option<String>,
    pub(super) routes: LatestRoutes,
    /// Instead of nodes and functions.
    pub(super) shows_routes: bool,
}

impl TopScreen {
    pub(super) fn new(stats: StatsView, sort: SortKey) -> Self {
        let mut screen = Self { stats, sort, skipped: 0, problem: None, routes: None, shows_routes: false };
        screen.sort_by(sort);
        screen
    }

    /// Takes over new numbers. The last ones stay while the connection is lost.
    pub(super) fn update(&mut self, latest: &LatestNumbers) {
        self.problem.clone_from(&latest.problem);
        if let Some(stats) = &latest.stats {
            self.stats = stats.clone();
            self.sort_by(self.sort);
        }
    }

    /// Returns whether the user quits.
    pub(super) fn handle_event(&mut self, event: &Event) -> bool {
        // Others only need the screen to be drawn again, such as a new size.
        let Event::Key(key) = event else { return false };
        match key.code {
            KeyCode::Char('q') | KeyCode::Esc => return true,
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return true,
            KeyCode::Char('c') => self.sort_by(SortKey::Calls),
            KeyCode::Char('e') => self.sort_by(SortKey::Errors),
            KeyCode::Char('r') => self.sort_by(SortKey::Refused),
            KeyCode::Char('l') => self.sort_by(SortKey::Latency),
            KeyCode::Char('n') => self.sort_by(SortKey::Name),
            KeyCode::Down | KeyCode::Char('j') => self.skipped += 1,
            KeyCode::Up | KeyCode::Char('k') => self.skipped = self.skipped.saturating_sub(1),
            KeyCode::Tab => self.shows_routes = !self.shows_routes,
            KeyCode::Home => self.skipped = 0,
            _ => {}
        }
        self.skipped = self.skipped.min(self.stats.functions.len().saturating_sub(1));
        false
    }

    fn sort_by(&mut self, key: SortKey) {
        self.sort = key;
        sort_functions(&mut self.stats.functions, key);
    }

    pub(super) fn draw(&self, frame: &mut Frame<'_>) {
        let height = usize::from(frame.area().height);
        let lines = if self.shows_routes { self.route_lines(height) } else { self.lines(height) };
        frame.render_widget(Text::from(lines), frame.area());
    }

    /// The tables share the height equally.
    fn route_lines(&self, height: usize) -> Vec<Line<'static>> {
        let mut lines = Vec::new();
        match &self.routes {
            None => {}
            Some(Err(problem)) => lines.push(Line::from(format!("cannot read the requests of routes: {problem}"))),
            Some(Ok(routes)) => {
                lines.push(Line::styled(describe_routes(routes), Style::new().add_modifier(Modifier::BOLD)));
                let max_rows = (height.saturating_sub(2) / TABLES).saturating_sub(1).max(1);
                for table in route_tables(routes, max_rows) {
                    lines.extend(with_styled_head(table.into_iter(), Style::new().add_modifier(Modifier::REVERSED)));
                }
            }
        }
        lines.resize(height.saturating_sub(1), Line::default());
        lines.push(Line::from("functions: tab   quit: q"));
        lines
    }

    /// Nodes get up to a third of the height, functions the rest.
    fn lines(&self, height: usize) -> Vec<Line<'static>> {
        let bold = Style::new().add_modifier(Modifier::BOLD);
        let head = Style::new().add_modifier(Modifier::REVERSED);
        let mut summary = summary_lines(&self.stats).into_iter();
        let mut lines: Vec<_> = summary.next().map(|line| Line::styled(line, bold)).into_iter().collect();
        lines.extend(summary.map(Line::from));
        lines.push(Line::default());

        let nodes = node_lines(&self.stats.nodes);
        let hidden = self.stats.nodes.len().saturating_sub((height / 3).max(3));
        let shown = nodes.len() - hidden;
        lines.extend(with_styled_head(nodes.into_iter().take(shown), head));
        lines.push(if hidden > 0 { Line::from(output::format_count(hidden, "more node")) } else { Line::default() });

        let functions = function_lines(&self.stats.functions);
        let room = height.saturating_sub(OTHER_LINES + shown);
        let visible = functions.into_iter().enumerate().filter(|(row, _)| *row == 0 || *row > self.skipped);
        lines.extend(with_styled_head(visible.map(|(_, line)| line).take(room + 1), head));

        let keys = match &self.problem {
            Some(problem) => format!("not current: {problem}"),
            None => format!("sorted by {}: c e r l n   scroll: up down   routes: tab   quit: q", self.sort.name()),
        };
        lines.resize(height.saturating_sub(1), Line::default());
        lines.push(Line::from(keys));
        lines
    }
}

fn with_styled_head(lines: impl Iterator<Item = String>, style: Style) -> impl Iterator<Item = Line<'static>> {
    lines.enumerate().map(move |(row, line)| if row == 0 { Line::styled(line, style) } else { Line::from(line) })
}

#[cfg(test)]
mod tests {
    use ratatui::{Terminal, backend::TestBackend, crossterm::event::KeyEvent};

    use super::*;
    use crate::commands::top::tables::tests::stats;

    /// The rows of a terminal of this height that shows the screen.
    fn rows(screen: &TopScreen, height: u16) -> Vec<String> {
        let mut terminal = Terminal::new(TestBackend::new(100, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame)).unwrap();
        let text = terminal.backend().to_string();
        text.lines().map(|row| row.trim_matches('"').trim_end().to_owned()).collect()
    }

    fn press(screen: &mut TopScreen, code: KeyCode) -> bool {
        screen.handle_event(&Event::Key(KeyEvent::new(code, KeyModifiers::NONE)))
    }

    #[test]
    fn the_screen_shows_the_cluster_its_nodes_and_functions() {
        let screen = TopScreen::new(stats(), SortKey::Calls);
        let expected = [
            "n2 is dead",
            "120 calls/s, 1.50 errors/s, 0 refused/s, p50 0.80 ms, p99 12.3 ms",
            "",
            " CALLS/S ERRORS/S REFUSED/S   P50 MS   P99 MS   LOAD  STATE     VERSION NODE",
            "       -        -         -        -        -      -  dead      0.1.0   n2",
            "     120     1.50         0     0.80     12.3    25%  ready     0.1.0   n1 (leader)",
            "",
            " CALLS/S ERRORS/S REFUSED/S   P50 MS   P99 MS FAILED CORES    MEMORY RUNNING OLDEST  FUNCTION",
            "     110        0         0     0.80     12.3      -     0         -       0      -  hello.default",
            "    10.0     1.50         0     0.80     12.3      -  1.25   3.0 MiB       4  28.1s  cart.shop",
            "",
            "sorted by calls: c e r l n   scroll: up down   routes: tab   quit: q",
        ];
        let found = rows(&screen, 12);
        assert_eq!(found.len(), expected.len(), "{found:#?}");
        for (row, expected) in found.iter().zip(expected) {
            assert_eq!(row, expected);
        }
    }

    #[test]
    fn keys_sort_scroll_and_quit() {
        let mut screen = TopScreen::new(stats(), SortKey::Calls);
        assert!(!press(&mut screen, KeyCode::Char('e')));
        assert!(rows(&screen, 12)[8].ends_with("cart.shop"));
        assert!(!press(&mut screen, KeyCode::Down));
        assert!(rows(&screen, 12)[8].ends_with("hello.default"));
        assert!(!press(&mut screen, KeyCode::Down), "the last function stays visible");
        assert!(rows(&screen, 12)[8].ends_with("hello.default"));
        assert!(press(&mut screen, KeyCode::Char('q')));
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert!(screen.handle_event(&Event::Key(interrupt)));
    }

    #[test]
    fn tab_switches_to_the_routes_and_back() {
        let mut screen = TopScreen::new(stats(), SortKey::Calls);
        screen.routes = Some(Ok(crate::commands::top::routes::tests::routes()));
        assert!(!press(&mut screen, KeyCode::Tab));
        let found = rows(&screen, 24);
        assert_eq!([found[5].as_str(), found[23].as_str()], ["2         web.shop  /c", "functions: tab   quit: q"]);
        assert!(!press(&mut screen, KeyCode::Tab));
        assert_eq!(rows(&screen, 24)[0], "n2 is dead");
    }

    #[test]
    fn the_last_numbers_stay_while_the_connection_is_lost() {
        let mut screen = TopScreen::new(stats(), SortKey::Calls);
        screen.update(&LatestNumbers { stats: None, problem: Some("no node answers".to_owned()) });
        let found = rows(&screen, 12);
        assert!(found[8].ends_with("hello.default") && found[11] == "not current: no node answers", "{found:#?}");
        screen.update(&LatestNumbers { stats: Some(StatsView::default()), problem: None });
        assert!(rows(&screen, 12)[11].starts_with("sorted by"));
    }

    #[test]
    fn a_small_terminal_shows_what_fits() {
        let mut many = stats();
        many.nodes = (1..=40).map(|id| onrush_api::views::NodeStatsView { id, ..many.nodes[0].clone() }).collect();
        let screen = TopScreen::new(many, SortKey::Calls);
        for height in 1..30 {
            let found = rows(&screen, height);
            assert!(found[usize::from(height) - 1].starts_with("sorted by"), "{height}: {found:#?}");
        }
        assert!(rows(&screen, 24).contains(&"32 more nodes".to_owned()));
    }
}
