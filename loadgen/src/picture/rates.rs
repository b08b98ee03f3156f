//! The charts of searches: latency and CPU time against the rate. A ring marks the knee, which is the highest rate that
//! held, and a cross each rate that did not.

use std::time::Duration;

use plotters::coord::Shift;
use plotters::prelude::*;
use serde::Deserialize;
use serde_json::Value;

use super::axis::Axis;
use super::{Curve, Drawn, FONT, GRID, draw_legend, framed};
use crate::report::Tried;
use crate::report::table::{grouped, micros};
use crate::saved::unit_of;

/// What a chart shows against the rate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Figure {
    Latency,
    Notice,
    Cpu,
}

impl Figure {
    pub(super) const ALL: [Self; 3] = [Self::Latency, Self::Notice, Self::Cpu];

    fn of(self, tried: &Tried) -> Option<f64> {
        match self {
            Self::Latency => Some(tried.latency.p99),
            Self::Notice => Some(tried.notice?.p99),
            Self::Cpu => tried.cpu_us,
        }
    }

    fn title(self, unit: &str) -> String {
        let figure = match self {
            Self::Latency => format!("p99 of a {unit}"),
            Self::Notice => "p99 from delivery to the notice in IDLE".to_owned(),
            Self::Cpu => format!("CPU time a {unit}"),
        };
        format!("{figure} against the rate: a ring is the knee, a cross has failed")
    }
}

/// One contender's search.
#[derive(Clone)]
pub(super) struct RateLine {
    name: String,
    unit: &'static str,
    workload: String,
    tried: Vec<Tried>,
    colour: RGBColor,
}

impl RateLine {
    /// `None`: the result is not that of a search.
    pub(super) fn of((run, colour): &Curve) -> Option<Self> {
        Some(Self {
            name: run.name.clone(),
            unit: unit_of(run.json.get("deliveries").unwrap_or(&run.json)),
            workload: workload(&run.json),
            tried: Vec::deserialize(&run.json["search"]).ok()?,
            colour: *colour,
        })
    }

    pub(super) fn has(&self, figure: Figure) -> bool {
        self.points(figure).next().is_some()
    }

    fn points(&self, figure: Figure) -> impl Iterator<Item = ((f64, f64), &Tried)> + Clone {
        self.tried
            .iter()
            .filter_map(move |tried| Some(((tried.rate, figure.of(tried)?), tried)))
    }

    fn knee(&self) -> Option<&Tried> {
        self.tried.iter().rfind(|tried| tried.failures.is_empty())
    }

    /// A workload that is not that of all stands in each label.
    fn label(&self, figure: Figure, has_workload: bool) -> String {
        let mut label = match self.knee() {
            Some(knee) => {
                let value = figure.of(knee).map(|value| format!(", {}", micros(value)));
                format!(
                    "{}: {}/s{}",
                    self.name,
                    grouped(knee.rate.round() as u64),
                    value.unwrap_or_default()
                )
            }
            None => format!("{}: no rate held", self.name),
        };
        if has_workload {
            label = format!("{label} ({})", self.workload);
        }
        label
    }
}

/// A result's plan in a few words.
fn workload(result: &Value) -> String {
    let plan = &result["plan"];
    let targets = plan["targets"].as_array().into_iter().flatten();
    let mut kinds: Vec<_> = targets
        .filter_map(|target| target["kind"].as_str())
        .collect();
    kinds.sort_unstable();
    kinds.dedup();
    let mut parts = vec![kinds.join(" + ")];
    let count = |value: &Value, what: &str| Some(format!("{} {what}", grouped(value.as_u64()?)));
    parts.extend(count(&plan["users"]["known"]["count"], "users"));
    parts.extend(count(&plan["devices"], "devices each"));
    parts.extend(count(&plan["connections"], "connections"));
    if let Ok(sizes) = Vec::<u64>::deserialize(&plan["mail"]["sizes"]) {
        parts.extend(
            sizes
                .iter()
                .sum::<u64>()
                .checked_div(sizes.len() as u64)
                .map(|mean| format!("{} bytes a mail", grouped(mean))),
        );
    }
    parts.extend(
        count(&plan["mail"]["recipients"], "recipients")
            .filter(|_| plan["mail"]["recipients"] != 1),
    );
    let length = Duration::deserialize(&plan["session"]["watch"])
        .or_else(|_| Duration::deserialize(&plan["amount"]["time"]));
    parts.extend(length.map(|length| format!("{length:?} a run")));
    parts.join(", ")
}

pub(super) fn draw<B: DrawingBackend>(
    area: &DrawingArea<B, Shift>,
    figure: Figure,
    lines: &[RateLine],
) -> Drawn<B> {
    let Some(first) = lines.first() else {
        return Ok(());
    };
    let is_alike = lines.iter().all(|line| line.workload == first.workload);
    let points = lines
        .iter()
        .flat_map(|line| line.points(figure))
        .map(|(point, _)| point);
    let (rates, values) = (
        points.clone().map(|(rate, _)| rate),
        points.map(|(_, value)| value),
    );
    let mut chart = ChartBuilder::on(area)
        .caption(figure.title(first.unit), (FONT, 22))
        .margin(12)
        .margin_right(30)
        .x_label_area_size(45)
        .y_label_area_size(95)
        .build_cartesian_2d(Axis::around(rates), Axis::around(values))?;
    let workload = if is_alike {
        &first.workload
    } else {
        "the workloads DIFFER"
    };
    chart
        .configure_mesh()
        .bold_line_style(GRID)
        .light_line_style(TRANSPARENT)
        .x_desc(format!("{}s a second: {workload}", first.unit))
        .label_style((FONT, 15))
        .x_label_formatter(&|rate| grouped(rate.round() as u64))
        .y_label_formatter(&|value| micros(*value))
        .draw()?;
    for line in lines {
        let (style, points) = (line.colour.stroke_width(2), line.points(figure));
        chart
            .draw_series(LineSeries::new(
                points.clone().map(|(point, _)| point),
                style,
            ))?
            .label(framed(&line.label(figure, !is_alike)))
            .legend(move |(x, y)| PathElement::new([(x, y), (x + 24, y)], style));
        let (held, failed): (Vec<_>, Vec<_>) =
            points.partition(|(_, tried)| tried.failures.is_empty());
        chart.draw_series(
            held.iter()
                .map(|(point, _)| Circle::new(*point, 3, line.colour.filled())),
        )?;
        chart.draw_series(held.last().map(|(point, _)| Circle::new(*point, 9, style)))?;
        chart.draw_series(failed.iter().map(|(point, _)| Cross::new(*point, 5, style)))?;
    }
    draw_legend(&mut chart, SeriesLabelPosition::UpperLeft)
}
