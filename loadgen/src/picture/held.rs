//! The chart of mail sessions over time: a mass return is a rise in it, and lost sessions are a drop.

use plotters::coord::Shift;
use plotters::prelude::*;

use super::axis::Axis;
use super::{Curve, Drawn, FONT, GRID, draw_legend, framed};
use crate::report::table::grouped;
use crate::saved::Saved;

/// The axis ends a little above the highest line.
const HEADROOM: f64 = 1.1;

pub(super) fn draw<B: DrawingBackend>(area: &DrawingArea<B, Shift>, runs: &[Curve]) -> Drawn<B> {
    let all = || runs.iter().flat_map(|(run, _)| run.held());
    let end = all().map(|held| held.at).fold(1.0, f64::max);
    // Fewer would put marks between whole numbers.
    let top = all().map(|held| held.sessions).fold(10, u64::max) as f64 * HEADROOM;
    let exec_at = |run: &Saved| run.json["sessions"]["exec"]["at"].as_f64();
    let title = match runs.iter().any(|(run, _)| exec_at(run).is_some()) {
        true => "Sessions over time: --exec at the vertical line",
        false => "Sessions over time",
    };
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
    for &(ref run, colour) in runs {
        let lost = grouped(run.json["sessions"]["lost"].as_u64().unwrap_or(0));
        let line = run.held().into_iter().map(|it| (it.at, it.sessions as f64));
        chart
            .draw_series(LineSeries::new(line, colour.stroke_width(2)))?
            .label(framed(&format!("{}: {lost} lost", run.name)))
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 24, y)], colour.stroke_width(2)));
        if let Some(at) = exec_at(run) {
            chart.draw_series(LineSeries::new([(at, 0.0), (at, top)], colour))?;
        }
    }
    draw_legend(&mut chart, SeriesLabelPosition::MiddleRight)
}
