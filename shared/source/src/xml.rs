//! Reads values from the XML files of Maven and .NET.

use quick_xml::Reader;
use quick_xml::events::Event;

/// The texts of the elements and attributes with this name, as far as the document can be read: it may be cut off.
pub(crate) fn values(document: &str, name: &str) -> Vec<String> {
    let (mut reader, mut found, mut is_inside) = (Reader::from_str(document), Vec::new(), false);
    let text = |raw: &str| raw.trim().to_owned();
    loop {
        match reader.read_event() {
            Ok(Event::Start(element)) => {
                is_inside = element.local_name().as_ref() == name;
                found.extend(element.try_get_attribute(name).ok().flatten().map(|attribute| text(&attribute.value)));
            }
            Ok(Event::Text(content)) if is_inside => found.push(text(&content)),
            Ok(Event::End(_)) => is_inside = false,
            Ok(Event::Eof) | Err(_) => return found,
            Ok(_) => {}
        }
    }
}

/// Like [`values`], within the elements named `parent`.
pub(crate) fn values_in(document: &str, parent: &str, name: &str) -> Vec<String> {
    let (mut reader, mut found) = (Reader::from_str(document), Vec::new());
    loop {
        match reader.read_event() {
            Ok(Event::Start(element)) if element.local_name().as_ref() == parent => {
                let Ok(span) = reader.read_to_end(element.name()) else { return found };
                found.extend(values(document.get(span.start as usize..span.end as usize).unwrap_or_default(), name));
            }
            Ok(Event::Eof) | Err(_) => return found,
            Ok(_) => {}
        }
    }
}
