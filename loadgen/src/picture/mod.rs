//! Latencies of several runs on one sheet: by percentile, and over time. Mail sessions that were held add their number
//! and their pauses, and a mixed day its deliveries and notices. Searches show latency against rate.
//!
//! SVG or PNG, without any font of the system.

mod axis;
mod canvas;
mod held;
mod rates;

use std::path::Path;

use plotters::coord::Shift;
use plotters::prelude::*;

use crate::error::Error;
use crate::report::table::micros;
use crate::requests::Request;
use crate::saved::{Saved, Slice, unit_of};
use axis::Axis;
use canvas::Canvas;
use held::CountLine;
use rates::{Figure, RateLine};

/// Width and height of one chart in pixels.
const CHART: (u32, u32) = (1100, 500);
/// The colours of the first runs, which are told apart best.
const COLOURS: [RGBColor; 8] = [
    RGBColor(0, 90, 181),
    RGBColor(220, 50, 32),
    RGBColor(0, 130, 90),
    RGBColor(150, 60, 170),
    RGBColor(200, 120, 0),
    RGBColor(0, 150, 190),
    RGBColor(110, 110, 110),
    RGBColor(90, 60, 20),
];
/// The hue goes on by this share of the circle for each further run, so that no two are the same.
const GOLDEN_TURN: f64 = 0.381_966;
const FONT: &str = "sans-serif";
const GRID: RGBColor = RGBColor(215, 215, 215);

/// How a sheet is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Lines and letters.
    Svg,
    /// Pixels.
    Png,
}

fn wrong(problem: String, right: &'static str) -> Error {
    Error::Plan {
        setting: "picture",
        problem,
        right,
    }
}

impl Format {
    /// What a file's ending asks for.
    pub fn of(path: &Path) -> Result<Self, Error> {
        match path.extension().and_then(|ending| ending.to_str()) {
            Some(ending) if ending.eq_ignore_ascii_case("svg") => Ok(Self::Svg),
            Some(ending) if ending.eq_ignore_ascii_case("png") => Ok(Self::Png),
            _ => {
                let problem = format!("{}: unknown format", path.display());
                Err(wrong(problem, "a file that ends in .svg or .png"))
            }
        }
    }
}

/// Draws runs; the answer is the file's content.
pub fn draw(runs: &[Saved], format: Format) -> Result<Vec<u8>, Error> {
    let Some(first) = runs.first() else {
        return Err(wrong("no run".to_owned(), "at least one"));
    };
    if let Some(other) = runs
        .iter()
        .find(|run| unit_of(&run.json) != unit_of(&first.json))
    {
        let problem = format!("{} measures other requests than {}", other.name, first.name);
        return Err(wrong(problem, "runs of logins, or of deliveries"));
    }
    if let Some(run) = runs.iter().find(|run| run.distribution.is_empty()) {
        return Err(wrong(
            format!("{} measured nothing", run.name),
            "runs with latencies",
        ));
    }
    let drawn = match format {
        Format::Svg => svg(&charts(runs)).map(String::into_bytes),
        Format::Png => png(&charts(runs)),
    };
    drawn.map_err(|problem| wrong(problem, "another file"))
}

/// A run's latencies or pauses, and its colour in all charts.
type Curve = (Saved, RGBColor);

/// What the times of a chart are.
#[derive(Clone, Copy)]
struct Subject {
    title: &'static str,
    share: &'static str,
}

const LOGINS: Subject = Subject {
    title: "Latency",
    share: "share of logins that were faster",
};
const STORM: Subject = Subject {
    title: "Logins",
    ..LOGINS
};
const EXAMINES: Subject = Subject {
    title: "Opening INBOX",
    share: "share of sessions that were faster",
};
const DELIVERIES: Subject = Subject {
    title: "Deliveries",
    share: "share of mails that were acknowledged sooner",
};
const NOTICES: Subject = Subject {
    title: "From delivery to the notice in IDLE",
    share: "share of notices that came sooner",
};
const PAUSES: Subject = Subject {
    title: "Pauses",
    share: "share of commands with a shorter pause",
};
const OUTAGES: Subject = Subject {
    title: "Time without service",
    share: "share of the users hit who were back sooner",
};

enum Chart {
    ByPercentile(Subject, Vec<Curve>),
    OverTime(Subject, Vec<Curve>),
    Counts(&'static str, Vec<CountLine>),
    Rates(Figure, Vec<RateLine>),
}

fn colour(number: usize) -> RGBColor {
    let further = || {
        let (red, green, blue) = HSLColor((number as f64 * GOLDEN_TURN).fract(), 0.7, 0.4).rgb();
        RGBColor(red, green, blue)
    };
    COLOURS.get(number).copied().unwrap_or_else(further)
}

/// The curves of those runs that have this part.
fn parts(runs: &[Curve], part: impl Fn(&Saved) -> Option<Saved>) -> Vec<Curve> {
    runs.iter()
        .filter_map(|(run, colour)| Some((part(run)?, *colour)))
        .collect()
}

/// The charts of a sheet, from the top.
fn charts(runs: &[Saved]) -> Vec<Chart> {
    let logins: Vec<_> = runs
        .iter()
        .map(Saved::with_failures_in_name)
        .zip((0..).map(colour))
        .collect();
    if let Some(searches) = logins.iter().map(RateLine::of).collect::<Option<Vec<_>>>() {
        let figures = Figure::ALL
            .into_iter()
            .filter(|figure| searches.iter().any(|line| line.has(*figure)));
        return figures
            .map(|figure| Chart::Rates(figure, searches.clone()))
            .collect();
    }
    let deliveries = parts(&logins, Saved::deliveries);
    if deliveries.len() == runs.len() {
        let requests = |kind| parts(&logins, |run| run.requests(kind));
        let (notices, examines) = (requests(Request::Notice), requests(Request::Examine));
        let all = [
            (NOTICES, notices),
            (DELIVERIES, deliveries),
            (STORM, logins),
            (EXAMINES, examines),
        ];
        let drawn = all.into_iter().filter(|(_, curves)| !curves.is_empty());
        return drawn
            .map(|(subject, curves)| Chart::ByPercentile(subject, curves))
            .collect();
    }
    let pauses = parts(&logins, Saved::pauses);
    let held: Vec<_> = logins.iter().filter_map(CountLine::of_sessions).collect();
    let in_service: Vec<_> = logins.iter().filter_map(CountLine::of_users).collect();
    let outages = parts(&logins, Saved::outages);
    // The logins of such runs only set the sessions up.
    let is_only_recovery = in_service.len() == runs.len() && held.len() == runs.len();
    let mut charts = Vec::new();
    if !in_service.is_empty() {
        charts.push(Chart::Counts("Users in service", in_service));
    }
    if !outages.is_empty() {
        charts.push(Chart::ByPercentile(OUTAGES, outages));
    }
    if is_only_recovery {
        return charts;
    }
    let subject = if runs.iter().all(|run| unit_of(&run.json) == "mail") {
        DELIVERIES
    } else {
        LOGINS
    };
    charts.push(Chart::ByPercentile(subject, logins.clone()));
    charts.push(Chart::OverTime(subject, logins));
    if !held.is_empty() {
        charts.push(Chart::Counts("Sessions", held));
    }
    if !pauses.is_empty() {
        charts.push(Chart::OverTime(PAUSES, pauses.clone()));
        charts.push(Chart::ByPercentile(PAUSES, pauses));
    }
    charts
}

fn size(charts: &[Chart]) -> (u32, u32) {
    (CHART.0, CHART.1 * charts.len() as u32)
}

fn svg(charts: &[Chart]) -> Result<String, String> {
    let mut text = String::new();
    sheet(SVGBackend::with_string(&mut text, size(charts)), charts)?;
    Ok(text)
}

fn png(charts: &[Chart]) -> Result<Vec<u8>, String> {
    let mut canvas = Canvas::new(size(charts));
    sheet(&mut canvas, charts)?;
    canvas.png().map_err(|error| error.to_string())
}

fn sheet<B: DrawingBackend>(backend: B, charts: &[Chart]) -> Result<(), String> {
    let area = backend.into_drawing_area();
    area.fill(&WHITE).map_err(|error| error.to_string())?;
    for (part, chart) in area.split_evenly((charts.len(), 1)).iter().zip(charts) {
        let drawn = match chart {
            Chart::ByPercentile(subject, runs) => by_percentile(part, *subject, runs),
            Chart::OverTime(subject, runs) => over_time(part, *subject, runs),
            Chart::Counts(subject, lines) => held::draw(part, subject, lines),
            Chart::Rates(figure, lines) => rates::draw(part, *figure, lines),
        };
        drawn.map_err(|error| error.to_string())?;
    }
    area.present().map_err(|error| error.to_string())
}

type Drawn<B> = Result<(), DrawingAreaErrorKind<<B as DrawingBackend>::ErrorType>>;

/// How many nines a share has: 0.9 is 1, 0.99 is 2.
fn nines(quantile: f64, count: u64) -> f64 {
    let most = (count.max(10) as f64).log10();
    if quantile >= 1.0 {
        return most;
    }
    (1.0 / (1.0 - quantile)).log10().min(most)
}

fn percent(nines: f64) -> String {
    match nines.round() as i32 {
        0 => "0 %".to_owned(),
        1 => "90 %".to_owned(),
        2 => "99 %".to_owned(),
        n => format!("99.{} %", "9".repeat(n as usize - 2)),
    }
}

fn by_percentile<B: DrawingBackend>(
    area: &DrawingArea<B, Shift>,
    subject: Subject,
    runs: &[Curve],
) -> Drawn<B> {
    let curve = |(run, _): &Curve| -> Vec<(f64, f64)> {
        let points = run.distribution.iter();
        points
            .map(|point| (nines(point.quantile, run.count), point.micros))
            .collect()
    };
    let curves: Vec<_> = runs.iter().map(curve).collect();
    let most = curves
        .iter()
        .flatten()
        .map(|point| point.0)
        .fold(1.0, f64::max);
    let latencies = Axis::around(curves.iter().flatten().map(|point| point.1));
    let shares = Axis::marked(most, (0..=most as u32).map(f64::from).collect());
    let mut chart = ChartBuilder::on(area)
        .caption(format!("{} by percentile", subject.title), (FONT, 22))
        .margin(12)
        .x_label_area_size(45)
        .y_label_area_size(95)
        .build_cartesian_2d(shares, latencies)?;
    chart
        .configure_mesh()
        .bold_line_style(GRID)
        .light_line_style(TRANSPARENT)
        .x_desc(subject.share)
        .label_style((FONT, 15))
        .x_label_formatter(&|nines| percent(*nines))
        .y_label_formatter(&|value| micros(*value))
        .draw()?;
    for (curve, &(ref run, colour)) in curves.into_iter().zip(runs) {
        chart
            .draw_series(LineSeries::new(curve, colour.stroke_width(2)))?
            .label(framed(&run.name))
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 24, y)], colour.stroke_width(2)));
    }
    draw_legend(&mut chart, SeriesLabelPosition::UpperLeft)
}

fn draw_legend<'a, B: DrawingBackend + 'a>(
    chart: &mut ChartContext<'a, B, impl CoordTranslate>,
    position: SeriesLabelPosition,
) -> Result<(), DrawingAreaErrorKind<B::ErrorType>> {
    chart
        .configure_series_labels()
        .position(position)
        .legend_area_size(34)
        .margin(14)
        .background_style(WHITE.mix(0.85))
        .border_style(GRID)
        .label_font((FONT, 15))
        .draw()
}

/// A name, and blanks: plotters thinks letters narrower than the bitmap font has them, and draws the frame
/// tight.
fn framed(name: &str) -> String {
    let blanks = 1 + name.chars().count() / 3;
    format!("{name}{:blanks$}", "")
}

/// The intervals without a last interval of less than half the length: its few logins would bend the lines.
fn steady(intervals: &[Slice]) -> &[Slice] {
    match intervals {
        [first, .., last] if last.seconds < first.seconds / 2.0 => {
            &intervals[..intervals.len() - 1]
        }
        _ => intervals,
    }
}

fn over_time<B: DrawingBackend>(
    area: &DrawingArea<B, Shift>,
    subject: Subject,
    runs: &[Curve],
) -> Drawn<B> {
    let intervals = || runs.iter().flat_map(|(run, _)| &run.intervals);
    let end = intervals()
        .map(|one| one.at + one.seconds)
        .fold(1.0, f64::max);
    let counted = intervals().filter(|one| one.latency.count > 0);
    let latencies: Vec<_> = counted
        .flat_map(|one| [one.latency.p50, one.latency.max])
        .collect();
    if latencies.is_empty() {
        return Ok(()); // a merged result may have no intervals
    }
    let latencies = Axis::around(latencies.into_iter());
    let mut chart = ChartBuilder::on(area)
        .caption(
            format!(
                "{} over time: p50 thin, p99 thick, dots the slowest",
                subject.title
            ),
            (FONT, 22),
        )
        .margin(12)
        .x_label_area_size(45)
        .y_label_area_size(95)
        .build_cartesian_2d(Axis::even(end), latencies)?;
    chart
        .configure_mesh()
        .bold_line_style(GRID)
        .light_line_style(TRANSPARENT)
        .x_desc("seconds since the measured part began")
        .label_style((FONT, 15))
        .x_label_formatter(&|seconds| format!("{}", (seconds * 10.0).round() / 10.0))
        .y_label_formatter(&|value| micros(*value))
        .draw()?;
    for (run, colour) in runs {
        // An interval without a reply is a gap in the lines: the target stood still.
        for part in steady(&run.intervals).split(|one| one.latency.count == 0) {
            let line = |get: fn(&crate::saved::Latency) -> f64| -> Vec<(f64, f64)> {
                let points = part.iter();
                points
                    .map(|one| (one.at + one.seconds / 2.0, get(&one.latency)))
                    .collect()
            };
            chart.draw_series(LineSeries::new(
                line(|latency| latency.p50),
                colour.stroke_width(1),
            ))?;
            chart.draw_series(LineSeries::new(
                line(|latency| latency.p99),
                colour.stroke_width(3),
            ))?;
            let slowest = line(|latency| latency.max);
            chart.draw_series(
                slowest
                    .into_iter()
                    .map(|at| Circle::new(at, 3, colour.filled())),
            )?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sliver_at_the_end_bends_no_line() {
        let slice = |seconds| Slice {
            at: 0.0,
            seconds,
            latency: crate::saved::Latency {
                p50: 1.0,
                p99: 1.0,
                max: 1.0,
                count: 1,
            },
        };
        let drawn = |lengths: &[f64]| {
            let slices: Vec<_> = lengths.iter().map(|seconds| slice(*seconds)).collect();
            steady(&slices).len()
        };
        assert_eq!(drawn(&[1.0, 1.0, 0.003]), 2);
        assert_eq!(drawn(&[1.0, 1.0, 0.6]), 3);
        assert_eq!(drawn(&[0.003]), 1);
    }

    #[test]
    fn shares_are_named_by_their_nines() {
        let labels: Vec<_> = (0..5).map(|n| percent(f64::from(n))).collect();
        assert_eq!(labels, ["0 %", "90 %", "99 %", "99.9 %", "99.99 %"]);
        assert!((nines(0.999, 1_000_000) - 3.0).abs() < 1e-9);
        assert_eq!(nines(1.0, 10_000), 4.0);
    }
}
