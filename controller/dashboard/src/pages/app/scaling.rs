//! The number and size of servos, by hand or by rules.

use pontoon_api::scaling::autoscale::{Autoscale, Forecast};
use pontoon_api::{AppScale, SetScale};
use pontoon_kit::clock::unix_millis;
use pontoon_model::{AutoscaleRules, ForecastMode, ProcessName};

use crate::pages::prelude::*;
use crate::ui::chart::{Charts, Unit};

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/scaling", get(show).post(scale)),
        ("/apps/{app}/autoscale", post(set_rules)),
        ("/apps/{app}/autoscale/off", post(remove_rules)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (row, autoscale) = try_join!(api.send(call::show_app(&app)), api.send(call::show_autoscale(&app)))?;
    let decisions = List::new("decisions", autoscale.decisions.iter().rev(), |one| one.text.clone());
    let decisions = decisions.table(&["When", "Process", "Servos", "Why"], |one| {
        html! { td { (time(one.at.0)) } td { (one.process) } td { (one.from) " to " (one.to) } td.prose { (one.text) } }
    });
    Ok(Page::of_app(&app, Tab::Scaling).action(super::state(&row)).show(html! {
        (notices(Tone::Warning, &row.waiting))
        @if row.scale.is_empty() { (ui::empty(Icon::Grid, "The first deploy tells which processes the app has. Then you can scale them.")) }
        @for (process, scale) in &row.scale {
            div.columns data-key=(process) { (size_card(&app, process, scale, autoscale.rules.contains_key(process))) @if visit::subject() == visit::Subject::App { (rules_card(&app, process, &autoscale)) } }
        }
        @if autoscale.rules.contains_key(&ProcessName::web()) { (card("Forecast").show(forecast(autoscale.forecast.as_ref()))) }
        (card("Autoscaling decisions").show(decisions))
    }))
}

fn size_card(app: &AppName, process: &ProcessName, scale: &AppScale, is_automatic: bool) -> Markup {
    let count = Field::number("count", "Servos").value(scale.count).required().hint("0 stops this process.");
    let sites = Field::area("sites", "Additional servos in certain sites", 2)
        .example("fra = 2")
        .value(text::as_lines(&scale.sites));
    let count = if visit::subject() == visit::Subject::Database {
        count.hint("1, or 0 to stop it. For more copies, replicate it under Data.")
    } else {
        count
    };
    let form = Form::new(Endpoint::SetScale, Tab::Scaling.of(app), "Scale")
        .item(process)
        .fields((!is_automatic).then_some(count))
        .more([sites])
        .fields([
            Field::text("memory", "Memory per servo").value(text::exact_size(scale.memory)).required(),
            Field::text("cpu", "Cores per servo").value(text::cores(scale.cpu)).required(),
        ]);
    let now = format!(
        "{} with {} and {} each.",
        counted(scale.count + scale.sites.values().sum::<u32>(), "servo"),
        scale.memory,
        counted(text::cores(scale.cpu), "core")
    );
    card(&format!("Size of {process}")).about("Another size replaces the servos.").show(html! { p { (now) } (form) })
}

fn rules_card(app: &AppName, process: &ProcessName, autoscale: &Autoscale) -> Markup {
    let saved = autoscale.rules.get(process);
    let rules = saved.cloned().unwrap_or(AutoscaleRules { min: 1, max: 4, cpu: Some(70), ..Default::default() });
    let form = Form::new(Endpoint::SetAutoscale, format!("/apps/{app}/autoscale"), "Autoscale").item(process).fields([
        Field::number("minimum", "Minimum servos").value(rules.min).required(),
        Field::number("maximum", "Maximum servos").value(rules.max).required(),
        Field::number("cpu", "Target CPU, in percent").maybe(rules.cpu),
        Field::number("requests", "Target requests in flight").maybe(rules.requests),
    ]);
    let form = form.more([
        Field::number("memory", "Target memory, in percent").maybe(rules.memory),
        Field::number("response_ms", "Target response time, in ms").maybe(rules.response_ms),
        Field::text("sleep_after_s", "Sleep without requests after")
            .example("30m")
            .maybe(rules.sleep_after_s.map(text::seconds)),
        Field::text("timezone", "Time zone").example("UTC").maybe(rules.timezone),
        Field::area("at_least", "Servos at certain times", 2)
            .example("mon-fri 07:00-19:00 = 3")
            .value(text::as_lines(&rules.at_least)),
        Field::area("metrics", "Targets for the app's own metrics", 2)
            .example("queue = 100")
            .value(text::as_lines(&rules.metrics)),
        Field::switch("forecast", "Start servos ahead of the forecast load", rules.forecast == ForecastMode::On),
    ]);
    let off = Form::new(Endpoint::SetAutoscale, format!("/apps/{app}/autoscale/off"), "Turn off")
        .hidden("item", process)
        .subject("autoscaling");
    let content = html! {
        @if let Some(rules) = saved {
            p { "It keeps " (rules.min) " to " (rules.max) " servos." }
            @if let Some(status) = autoscale.status.get(process) { p.hint { "Load: " (status.load) " · " (message(&status.summary())) } }
        }
        (form)
    };
    let state = html! {
        @if saved.is_some() { (badge(Tone::Good, "on")) (off.ask("The rules are removed, and the number of servos stays as it is now.")) }
        @else { (badge(Tone::Neutral, "off")) }
    };
    card(&format!("Autoscaling of {process}"))
        .about("Servos come and go to keep each near its targets.")
        .action(state)
        .show(content)
}

fn forecast(forecast: Option<&Forecast>) -> Markup {
    let Some((forecast, [first, .., last])) = forecast.map(|forecast| (forecast, &forecast.hours[..])) else {
        return ui::empty(Icon::Pulse, "After a week of traffic, the expected load appears here beside the real one.");
    };
    let markers = vec![(unix_millis(), "now".to_owned())];
    let charts = Charts {
        range: first.at..last.at,
        step_seconds: 3_600,
        points: &forecast.hours,
        time: |hour| hour.at,
        markers,
    };
    html! {
        (charts.draw("Servos", Unit::Number, &[("needed", |hour| hour.needed), ("forecast", |hour| hour.expected)]))
        p.hint {
            @if forecast.acts { "Servos start ahead of this forecast." } @else { "This forecast starts no servos now." }
            @if let Some(error) = forecast.error { (format!(" In the last three days it was {:.0}% off.", error * 100.0)) }
        }
    }
}

async fn scale(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let (process, count, sites) = (form.get::<ProcessName>("item")?, form.number("count")?, form.lines("sites")?);
    let stops = count == Some(0) && sites.values().all(|count| *count == 0);
    let body = SetScale {
        process: Some(process.clone()),
        count,
        sites: Some(sites),
        memory: form.optional("memory")?,
        cpu: form.optional("cpu")?,
    };
    if stops {
        form.confirm(notices(
            Tone::Warning,
            [format!("All servos of {process} stop, so it serves nothing until you scale it up.")],
        ))?;
    }
    watch(
        form.send(call::set_scale(&app, &body)).await?,
        &app,
        Tab::Scaling.of(&app),
        format!("Saved the scale of {process}"),
    )
}

async fn set_rules(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let mut all = form.send(call::show_autoscale(&app)).await?.rules;
    let rules = all.entry(form.get("item")?).or_default();
    *rules = AutoscaleRules {
        min: form.count("minimum")?,
        max: form.count("maximum")?,
        requests: form.number("requests")?,
        cpu: form.number("cpu")?,
        memory: form.number("memory")?,
        response_ms: form.number("response_ms")?,
        metrics: form.lines("metrics")?,
        commands: std::mem::take(&mut rules.commands),
        at_least: form.lines("at_least")?,
        timezone: form.text("timezone"),
        forecast: if form.is_on("forecast") { ForecastMode::On } else { ForecastMode::Watch },
        sleep_after_s: form.seconds("sleep_after_s")?,
    };
    form.send(call::set_autoscale(&app, &all)).await?;
    done(Tab::Scaling.of(&app), "Saved the autoscaling rules")
}

async fn remove_rules(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let mut all = form.send(call::show_autoscale(&app)).await?.rules;
    all.remove(&form.get::<ProcessName>("item")?);
    form.send(call::set_autoscale(&app, &all)).await?;
    done(Tab::Scaling.of(&app), "Autoscaling is off")
}

#[cfg(test)]
mod tests {
    use pontoon_api::scaling::autoscale::ForecastHour;

    use super::*;

    #[test]
    fn the_forecast_goes_on_where_the_real_load_ends() {
        let hour = |hour: u64, needed| ForecastHour { at: hour * 3_600_000, needed, expected: Some(3.0) };
        let hours = vec![hour(0, Some(1.0)), hour(1, Some(2.0)), hour(2, None)];
        let shown = forecast(Some(&Forecast { acts: true, error: Some(0.1), error_of_last_week: None, hours })).0;
        for part in
            [r#"d="M0 75.0h0L50 50.0""#, r#"d="M0 25.0h0L50 25.0L100 25.0""#, "needed: 2\nforecast: 3", "10% off"]
        {
            assert!(shown.contains(part), "no {part} in {shown}");
        }
    }
}
