//! The interactive table, which refreshes every second.

use std::io;
use std::io::Write;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use crossterm::style::{Attribute, SetAttribute};
use crossterm::terminal::ClearType;
use crossterm::{cursor, event, queue, terminal};
use logdrive::InstanceId;
use logdrive::internals::cli::time::Clock;

use crate::commands::top::row::{Row, Rows};
use crate::commands::top::table::{Order, Size};
use crate::commands::top::wrap::wrap;
use crate::commands::top::{detail, table};
use crate::shared::delivery;

/// The refresh interval.
const INTERVAL: Duration = Duration::from_secs(1);
/// The columns and lines to assume if the terminal's size is unknown.
const SIZE_UNKNOWN: (usize, usize) = (80, 24);
const KEYS: &str = "q quit   Enter details   Esc back   <- -> sort   / filter";

/// The state of the user interface.
#[derive(Default)]
struct View {
    filter: String,
    /// Whether keys go to the filter.
    is_typing: bool,
    order: Order,
    /// The selected process. The selection follows it when the table is sorted.
    marked: Option<InstanceId>,
    /// Whether the selected process's details are shown.
    is_open: bool,
}

/// Restores the terminal, whatever ends the command.
struct Terminal;

impl Terminal {
    fn enter_full_screen() -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        // Created first, so that the terminal is restored if the next step fails.
        let guard = Self;
        queue!(io::stdout(), terminal::EnterAlternateScreen, cursor::Hide)?;
        Ok(guard)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Errors are ignored, since a closed terminal needs no restoring.
        let _gone = queue!(io::stdout(), cursor::Show, terminal::LeaveAlternateScreen);
        let _gone = io::stdout().flush();
        let _gone = terminal::disable_raw_mode();
    }
}

/// Shows the table until the user quits or a signal arrives.
pub(crate) fn run(mut rows: Rows, filter: String) -> io::Result<()> {
    let stops = delivery::stop_flag()?;
    let clock = Clock::start();
    let _terminal = Terminal::enter_full_screen()?;
    let mut view = View { filter, ..View::default() };
    let mut refreshed_at = clock.moment();
    rows.refresh();

    // Relaxed: a signal flag publishes no other data.
    while !stops.load(Ordering::Relaxed) {
        view.show(&rows)?;
        let left = INTERVAL.saturating_sub(clock.moment().since(refreshed_at));
        if event::poll(left)? {
            // Any other event, such as a resize, only causes a redraw.
            if let Event::Key(key) = event::read()?
                && view.handle_key(key, &rows).is_break()
            {
                break;
            }
        } else {
            refreshed_at = clock.moment();
            rows.refresh();
        }
    }
    Ok(())
}

impl View {
    fn rows<'a>(&self, rows: &'a Rows) -> Vec<&'a Row> {
        table::select(rows.all(), &self.filter, self.order)
    }

    fn place(&self, rows: &[&Row]) -> usize {
        let is_marked = |row: &&Row| Some(row.process.instance) == self.marked;
        rows.iter().position(is_marked).unwrap_or_default()
    }

    /// Returns `Break` if the key quits the command.
    fn handle_key(&mut self, key: KeyEvent, rows: &Rows) -> ControlFlow<()> {
        let rows = self.rows(rows);
        let place = self.place(&rows);
        let marked = |place: usize| rows.get(place).map(|row| row.process.instance);
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return ControlFlow::Break(());
        }

        match key.code {
            KeyCode::Enter | KeyCode::Esc if self.is_typing => self.is_typing = false,
            KeyCode::Backspace if self.is_typing => {
                self.filter.pop();
            }
            KeyCode::Char(character) if self.is_typing => self.filter.push(character),
            KeyCode::Char('q') => return ControlFlow::Break(()),
            KeyCode::Char('/') => {
                self.is_typing = true;
                self.filter.clear();
            }
            KeyCode::Enter => {
                self.is_open = true;
                self.marked = marked(place);
            }
            KeyCode::Esc => self.is_open = false,
            KeyCode::Up => self.marked = marked(place.saturating_sub(1)),
            KeyCode::Down => self.marked = marked((place + 1).min(rows.len().saturating_sub(1))),
            KeyCode::Left | KeyCode::Right => {
                self.order = self.order.moved(key.code == KeyCode::Right);
            }
            _other => {}
        }
        ControlFlow::Continue(())
    }

    fn show(&self, rows: &Rows) -> io::Result<()> {
        let (width, height) = match terminal::size()? {
            (0, _) | (_, 0) => SIZE_UNKNOWN,
            (width, height) => (usize::from(width), usize::from(height)),
        };

        let rows = self.rows(rows);
        let place = self.place(&rows);
        let (mut head, mut lines) = match rows.get(place) {
            Some(row) if self.is_open => {
                let details = detail::lines(row);
                (details.iter().flat_map(|line| wrap(line, width)).collect(), Vec::new())
            }
            _table => table::lines(&rows, Some(Size { width, height }), self.order),
        };
        head.truncate(height.saturating_sub(1));

        // Scrolls so that the selected row stays visible.
        let room = height.saturating_sub(head.len() + 1);
        let hidden = (place + 1).saturating_sub(room).min(lines.len());
        let lines = lines.drain(hidden..).take(room).enumerate();
        let lines = lines.map(|(index, line)| (line, index + hidden == place));

        let mut out = io::stdout().lock();
        queue!(out, terminal::BeginSynchronizedUpdate, cursor::MoveTo(0, 0))?;
        for (line, is_marked) in head.into_iter().map(|line| (line, false)).chain(lines) {
            let line: String = line.chars().take(width).collect();
            let attribute = if is_marked { Attribute::Reverse } else { Attribute::Reset };
            // After a line that fills the width, clearing would erase its last character.
            queue!(out, terminal::Clear(ClearType::CurrentLine), SetAttribute(attribute))?;
            write!(out, "{line}")?;
            queue!(out, SetAttribute(Attribute::Reset))?;
            write!(out, "\r\n")?;
        }

        queue!(out, terminal::Clear(ClearType::FromCursorDown))?;
        queue!(out, cursor::MoveTo(0, height.saturating_sub(1) as u16))?;
        let foot = if self.is_typing { format!("/{}", self.filter) } else { KEYS.to_owned() };
        write!(out, "{}", foot.chars().take(width.saturating_sub(1)).collect::<String>())?;
        queue!(out, terminal::Clear(ClearType::UntilNewLine), terminal::EndSynchronizedUpdate)?;
        out.flush()
    }
}
