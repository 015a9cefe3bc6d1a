//! The attribute `#[wire]`. `pontoon_model::wire` explains it.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{Data, DeriveInput, Error, Field, LitInt, parse_macro_input, parse_quote};

/// Declares a type that is stored or sent. It goes above `#[derive(Serialize, Deserialize)]`.
///
/// - `#[wire(kind = 7, level = 4)]` on a type that has an envelope of its own: its number, and the feature level that introduced it.
/// - `#[wire]` on a type that is only part of others, if one of its fields has an attribute.
/// - `#[since(6)]` on a field that a later feature level has added.
/// - `#[legacy_json]` on a field that a released layout holds as JSON text. Never on a new one.
#[proc_macro_attribute]
pub fn wire(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut declared = Declared::default();
    let parser = syn::meta::parser(|meta| {
        if meta.path.is_ident("kind") {
            declared.kind = Some(meta.value()?.parse::<LitInt>()?.base10_parse()?);
        } else if meta.path.is_ident("level") {
            declared.level = Some(meta.value()?.parse::<LitInt>()?.base10_parse()?);
        } else if meta.path.is_ident("legacy_duplicate") {
            declared.is_duplicate = true;
        } else {
            return Err(meta.error("expected `kind` or `level`"));
        }
        Ok(())
    });
    parse_macro_input!(arguments with parser);
    let item = parse_macro_input!(item as DeriveInput);
    expand(&declared, item).unwrap_or_else(Error::into_compile_error).into()
}

#[derive(Default)]
struct Declared {
    kind: Option<u16>,
    level: Option<u32>,
    /// A released version gave the kind to another type, too.
    is_duplicate: bool,
}

fn expand(declared: &Declared, mut item: DeriveInput) -> syn::Result<proc_macro2::TokenStream> {
    let fields: Vec<&mut Field> = match &mut item.data {
        Data::Struct(data) => data.fields.iter_mut().collect(),
        Data::Enum(data) => data.variants.iter_mut().flat_map(|variant| &mut variant.fields).collect(),
        Data::Union(_) => return Err(Error::new_spanned(&item.ident, "a union cannot be encoded")),
    };
    let mut field_levels = Vec::new();
    for field in fields {
        field_levels.extend(translate(field)?);
    }
    field_levels.sort_unstable();
    field_levels.dedup();

    let name = &item.ident;
    let (kind, level) = match (declared.kind, declared.level) {
        (Some(kind), Some(level)) => (kind, level),
        (None, None) => return Ok(quote!(#item)),
        _ => return Err(Error::new_spanned(name, "declare both a kind and a level: #[wire(kind = 7, level = 4)]")),
    };
    let is_duplicate = declared.is_duplicate;
    let taken = format_ident!("KIND_{kind}{}", if is_duplicate { "_AGAIN" } else { "" }, span = name.span());
    Ok(quote! {
        #item

        impl ::pontoon_model::wire::Wire for #name {
            const KIND: u16 = #kind;
            const LEVEL: u32 = #level;
            const FIELD_LEVELS: &'static [u32] = &[#(#field_levels),*];

            fn write_payload(&self, to: ::pontoon_model::wire::payload::Output<'_>) -> ::std::result::Result<(), String> {
                ::pontoon_model::wire::payload::write(self, to)
            }

            fn read_payload(from: ::pontoon_model::wire::payload::Input<'_>) -> ::std::result::Result<Self, String> {
                ::pontoon_model::wire::payload::read(from)
            }
        }

        // A second type with this kind defines the constant twice.
        impl crate::Kinds {
            const #taken: () = crate::Kinds::OWNER.check(#kind, #level, #is_duplicate);
        }
        const _: () = crate::Kinds::#taken;
    })
}

/// Replaces our attributes of a field by serde's. Returns the level that added the field, if it has one.
fn translate(field: &mut Field) -> syn::Result<Option<u32>> {
    let mut take = |name: &str| {
        let at = field.attrs.iter().position(|attribute| attribute.path().is_ident(name))?;
        Some(field.attrs.remove(at))
    };
    let is_json_text = take("legacy_json").is_some();
    let since = take("since").map(|since| since.parse_args::<LitInt>()?.base10_parse::<u32>()).transpose()?;
    if is_json_text {
        field.attrs.push(parse_quote!(#[serde(serialize_with = "::pontoon_model::legacy::json_text::serialize")]));
    }
    let read = match since {
        Some(level) => {
            if field.ident.is_none() {
                return Err(Error::new_spanned(field, "only a named field can be added later"));
            }
            let since = format!("::pontoon_model::wire::Since::<{level}>");
            let omit = format!("{since}::is_omitted");
            field.attrs.push(parse_quote!(#[serde(default, skip_serializing_if = #omit)]));
            format!("{since}::{}", if is_json_text { "deserialize_json_text" } else { "deserialize" })
        }
        None if is_json_text => "::pontoon_model::legacy::json_text::deserialize".to_owned(),
        None => return Ok(None),
    };
    field.attrs.push(parse_quote!(#[serde(deserialize_with = #read)]));
    Ok(since)
}
