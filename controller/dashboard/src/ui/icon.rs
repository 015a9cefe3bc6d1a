//! Line icons on a grid of 24. Each stands beside a text, so screen readers skip them.

use maud::{Markup, Render, html};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Icon {
    Map,
    App,
    Folder,
    Database,
    Machine,
    Cloud,
    Lock,
    Archive,
    Bell,
    Lines,
    People,
    Person,
    Key,
    Pulse,
    Code,
    Search,
    Branch,
    Grid,
    Layers,
    Globe,
    Clock,
    Good,
    Bad,
    Warning,
    Circle,
    Star,
}

impl Render for Icon {
    fn render(&self) -> Markup {
        let path = match self {
            Self::Map => "M3 6l6-2 6 2 6-2v14l-6 2-6-2-6 2zM9 4v14M15 6v14",
            Self::App => "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9",
            Self::Folder => "M3 5h6l2 3h10v11H3z",
            Self::Database => "M5 6c0-4 14-4 14 0s-14 4-14 0v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0",
            Self::Machine => "M4 4h16v7H4zM4 13h16v7H4zM8 7.5h.1M8 16.5h.1",
            Self::Cloud => "M7 19a4.5 4.5 0 0 1-.5-9 6 6 0 0 1 11.5 1 4 4 0 0 1 0 8z",
            Self::Lock => "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
            Self::Archive => "M3 4h18v5H3zM5 9v11h14V9M10 13h4",
            Self::Bell => "M4 17l2-3V9a6 6 0 0 1 12 0v5l2 3zM10 21h4",
            Self::Lines => "M4 6h16M4 12h16M4 18h10",
            Self::People => {
                "M9 4a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7M2 20c0-7 14-7 14 0M16 4.5c3 1 3 5 0 6M19 15q3 2 3 5"
            }
            Self::Person => "M12 3a4 4 0 1 0 0 8 4 4 0 0 0 0-8M4 21c0-8 16-8 16 0",
            Self::Key => "M8 12a4 4 0 1 0 0 8 4 4 0 0 0 0-8M11 13l9-9M16 8l3 3",
            Self::Pulse => "M3 12h4l3-7 4 14 3-7h4",
            Self::Code => "M8 7l-5 5 5 5M16 7l5 5-5 5",
            Self::Search => "M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14M16 16l5 5",
            Self::Branch => "M7 3v18M17 4a2 2 0 1 0 0 4 2 2 0 0 0 0-4M17 8c0 6-10 3-10 9",
            Self::Grid => "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z",
            Self::Layers => "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5",
            Self::Globe => "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18M3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18",
            Self::Clock => "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18M12 7v5l3 2",
            Self::Good => "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18M8 12l3 3 5-6",
            Self::Bad => "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18M9 9l6 6M15 9l-6 6",
            Self::Warning => "M12 3l10 17H2zM12 10v4M12 17h.1",
            Self::Circle => "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18",
            Self::Star => "M12 3l2.7 6 6.3.6-4.8 4.4 1.4 6.5-5.6-3.4-5.6 3.4L7.8 14 3 9.6 9.3 9z",
        };
        html! { svg.icon viewBox="0 0 24 24" aria-hidden="true" { path d=(path) {} } }
    }
}
