//! The charts of sessions, and of users in service, over time: a mass return is a rise, and an outage a drop.

use plotters::coord::Shift;
use plotters::prelude::*;

use super::axis::Axis;
use super::{Curve, Drawn, FONT, GRID, draw_legend, framed};
use crate::report::table::grouped;

/// The axis ends a little above the highest line.
const HEADROOM: f64 = 1.1;

/// One run's count over time.
pub(super) struct CountLine {
    label: String,
    /// Seconds and count.
    points: Vec<(f64, f64)>,
    exec_at: Option<f64>,
    colour: RGBColor,
}

impl CountLine {
    fn new((run, colour): &Curve, summary: &str, points: Vec<(f64, f64)>) -> Option<Self> {
        (!points.is_empty()).then(|| Self {
            label: format!("{}: {summary}", run.name),
            points,
            exec_at: run.json["sessions"]["exec"]["at"].as_f64(),
            colour: *colour,
        })
    }

    pub(super) fn of_sessions(curve @ (run, _): &Curve) -> Option<Self> {
        let lost = grouped(run.json["sessions"]["lost"].as_u64().unwrap_or(0));
        let points = run
            .held()
            .into_iter()
            .map(|held| (held.at, held.sessions as f64));
        Self::new(curve, &format!("{lost} lost"), points.collect())
    }

    pub(super) fn of_users(curve @ (run, _): &Curve) -> Option<Self> {
        let recovery = run.recovery()?;
        let summary = format!(
            "{} hit, {} never back",
            grouped(recovery.hit),
            grouped(recovery.never_back)
        );
        let points = recovery
            .in_service
            .iter()
            .map(|point| (point.at, point.users as f64));
        Self::new(curve, &summary, points.collect())
    }
}

pub(super) fn draw<B: DrawingBackend>(
    area: &DrawingArea<B, Shift>,
    subject: &str,
    lines: &[CountLine],
) -> Drawn<B> {
    let all = || lines.iter().flat_map(|line| &line.points);
    let end = all().map(|(at, _)| *at).fold(1.0, f64::max);
    // Fewer would put marks between whole numbers.
    let top = all().map(|(_, count)| *count).fold(10.0, f64::max) * HEADROOM;
    let mut title = format!("{subject} over time");
    if lines.iter().any(|line| line.exec_at.is_some()) {
        title.push_str(": --exec at the vertical line");
    }
    let mut chart = ChartBuilder::on(area)
        .caption(title, (FONT, 22))
        .margin(12)
        .x_label_area_size(45)
        .y_label_area_size(95)
        .build_cartesian_2d(Axis::even(end), Axis::even(top))?;
    chart
        .configure_mesh()
        .bold_line_style(GRID)
        .light_line_style(TRANSPARENT)
        .x_desc("seconds since the measured part began")
        .label_style((FONT, 15))
        .x_label_formatter(&|seconds| format!("{}", (seconds * 10.0).round() / 10.0))
        .y_label_formatter(&|count| grouped(*count as u64))
        .draw()?;
    for line in lines {
        let colour = line.colour;
        chart
            .draw_series(LineSeries::new(
                line.points.iter().copied(),
                colour.stroke_width(2),
            ))?
            .label(framed(&line.label))
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 24, y)], colour.stroke_width(2)));
        if let Some(at) = line.exec_at {
            chart.draw_series(LineSeries::new([(at, 0.0), (at, top)], colour))?;
        }
    }
    draw_legend(&mut chart, SeriesLabelPosition::MiddleRight)
}
