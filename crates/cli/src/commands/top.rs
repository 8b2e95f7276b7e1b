//! `top`: live numbers of the cluster, its nodes, functions and routes.

pub(super) mod live_numbers; // the stream of documents, and the connection to it
mod routes; // the requests of routes, and their tables
mod screen; // what the terminal shows, and its keys
mod tables; // lines of nodes and functions (pure)

use std::{io::IsTerminal as _, thread};

use futures::StreamExt as _;
use ratatui::{DefaultTerminal, crossterm::event};
use tokio::sync::{mpsc, watch};

use self::{
    live_numbers::{LatestNumbers, keep_latest, read_once, stream_documents},
    routes::{LatestRoutes, describe_routes, keep_latest_routes, read_routes, route_tables, select_routes},
    screen::TopScreen,
    tables::{function_lines, node_lines, sort_functions, summary_lines},
};
use super::CommandContext;
use crate::{
    args::{OutputFormat, TopArgs},
    client::parse_function_name,
    error::CliError,
    output,
};

/// Keys that wait to be handled.
const MAX_WAITING_EVENTS: usize = 16;

pub(super) async fn run(context: &CommandContext, args: &TopArgs) -> Result<(), CliError> {
    let names = args.functions.iter().map(|name| parse_function_name(name, context.namespace.as_deref()));
    let names = names.map(|name| Ok(name?.to_string())).collect::<Result<Vec<_>, CliError>>()?;
    let route = args.routes.as_ref().and_then(Option::as_deref);
    let routes_path = select_routes(route, context.namespace.as_deref())?;
    let is_table = args.once || !std::io::stdout().is_terminal();
    let client = context.connect().await?;
    if args.routes.is_some() && (is_table || context.format == OutputFormat::Json) {
        let routes = read_routes(&client, &routes_path).await?;
        if context.format == OutputFormat::Json {
            return output::print_json(&routes);
        }
        let tables = route_tables(&routes, usize::MAX).into_iter().map(|lines| lines.join("\n"));
        return output::print_line(
            [describe_routes(&routes)].into_iter().chain(tables).collect::<Vec<_>>().join("\n\n"),
        );
    }
    if context.format == OutputFormat::Json && !args.once {
        let mut documents = stream_documents(&client, &names).await?;
        while let Some(stats) = documents.next().await {
            output::stream_line(output::to_json_line(&stats?)?)?;
        }
        return Ok(());
    }
    let mut stats = read_once(&client, &names).await?;
    if context.format == OutputFormat::Json {
        return output::print_json(&stats);
    }
    if is_table {
        sort_functions(&mut stats.functions, args.sort);
        let tables = [summary_lines(&stats), node_lines(&stats.nodes), function_lines(&stats.functions)];
        return output::print_line(tables.map(|lines| lines.join("\n")).join("\n\n"));
    }

    let mut screen = TopScreen::new(stats, args.sort);
    screen.shows_routes = args.routes.is_some();
    let (shows_routes, wants_routes) = watch::channel(false);
    let (latest_routes, routes) = watch::channel(None);
    let (latest, numbers) = watch::channel(LatestNumbers::default());
    let mut terminal = ratatui::try_init()?;
    let outcome = tokio::select! {
        outcome = show(&mut terminal, screen, numbers, routes, shows_routes) => outcome,
        () = keep_latest_routes(&context.connection, &routes_path, wants_routes, latest_routes) => Ok(()),
        () = keep_latest(&context.connection, &names, latest) => Ok(()),
    };
    ratatui::restore();
    outcome
}

/// Shows the numbers until the user quits. While a slow terminal is being written to, older numbers are skipped.
async fn show(
    terminal: &mut DefaultTerminal,
    mut screen: TopScreen,
    mut numbers: watch::Receiver<LatestNumbers>,
    mut routes: watch::Receiver<LatestRoutes>,
    shows_routes: watch::Sender<bool>,
) -> Result<(), CliError> {
    let (sender, mut events) = mpsc::channel(MAX_WAITING_EVENTS);
    // Ends with the process: reading the terminal cannot be cancelled.
    thread::spawn(move || {
        while let Ok(event) = event::read() {
            if sender.blocking_send(event).is_err() {
                break;
            }
        }
    });
    loop {
        shows_routes.send_replace(screen.shows_routes);
        terminal.draw(|frame| screen.draw(frame))?;
        tokio::select! {
            changed = numbers.changed() => match changed {
                Ok(()) => screen.update(&numbers.borrow_and_update()),
                Err(_) => return Ok(()),
            },
            changed = routes.changed() => match changed {
                Ok(()) => screen.routes.clone_from(&routes.borrow_and_update()),
                Err(_) => return Ok(()),
            },
            event = events.recv() => match event {
                Some(event) if !screen.handle_event(&event) => {}
                Some(_) | None => return Ok(()),
            },
        }
    }
}
