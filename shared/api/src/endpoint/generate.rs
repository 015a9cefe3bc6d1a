//! The macro that turns the table of endpoints into code.

/// Generates `Feature`, `Endpoint` and the module `call`. A row reads:
///
/// ```text
/// /// What it does.
/// Name: METHOD "/path/{parameter}", Needs,
///     function(parameter: Type), query Type, body Type => Answer;
/// ```
///
/// `query` and `body` are left out if there are none. Instead of `body`, a row may say `optional_body Type`, or
/// `upload Kind` for a body that the transport streams.
macro_rules! endpoints {
    ($(
        #[doc = $about:literal]
        $feature:ident {$(
            $(#[doc = $doc:literal])+
            $name:ident: $method:ident $path:literal, $needs:ident,
                $function:ident($($parameter:ident: $parameter_type:ty),*)
                $(, query $query:ty)? $(, body $body:ty)? $(, optional_body $optional:ty)? $(, upload $upload:ty)?
                => $answer:ty;
        )*}
    )*) => {
        /// A group of endpoints.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Feature {
            $(#[doc = $about] $feature,)*
        }

        impl Feature {
            pub(crate) const ALL: &[Self] = &[$(Self::$feature,)*];

            /// The tag of its operations in the OpenAPI document.
            pub(crate) fn tag(self) -> String {
                match self { $(Self::$feature => stringify!($feature).to_lowercase(),)* }
            }

            pub(crate) fn text(self) -> &'static str {
                match self { $(Self::$feature => $about.trim(),)* }
            }
        }

        /// A method of a path.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Endpoint {
            $($(#[doc = concat!("`", stringify!($method), " ", $path, "`")] $name,)*)*
        }

        impl Endpoint {
            pub const ALL: &[Self] = &[$($(Self::$name,)*)*];

            /// The name in audit records, and the `operationId`.
            pub fn name(self) -> &'static str {
                match self { $($(Self::$name => stringify!($name),)*)* }
            }

            pub fn method(self) -> &'static str {
                match self { $($(Self::$name => stringify!($method),)*)* }
            }

            /// The path, with parameters in braces.
            pub fn path(self) -> &'static str {
                match self { $($(Self::$name => $path,)*)* }
            }

            pub fn needs(self) -> Needs {
                match self { $($(Self::$name => Needs::$needs,)*)* }
            }

            pub(crate) fn feature(self) -> Feature {
                match self { $($(Self::$name => Feature::$feature,)*)* }
            }

            /// The row's comment.
            pub(crate) fn text(self) -> &'static str {
                match self { $($(Self::$name => concat!($($doc),+).trim(),)*)* }
            }

            /// Adds the row's parameters and bodies to `operation`.
            pub(crate) fn describe(self, operation: &mut $crate::endpoint::openapi::Operation<'_>) {
                match self {$($(
                    Self::$name => {
                        $(operation.path::<$parameter_type>(stringify!($parameter));)*
                        $(operation.query::<$query>();)?
                        $(operation.body::<$body>(true);)?
                        $(operation.body::<$optional>(false);)?
                        $(<$upload as $crate::endpoint::openapi::Upload>::describe(operation);)?
                        <$answer as $crate::endpoint::openapi::Answer>::describe(operation);
                    }
                )*)*}
            }
        }

        /// One function for each endpoint. It returns a `Call`, which a transport sends.
        pub mod call {
            use super::*;
            use $crate::endpoint::client::{Call, Request};
            use $crate::escaped::Escaped;
            use $crate::endpoint::openapi::Answer;

            $($(
                $(#[doc = $doc])+
                pub fn $function(
                    $($parameter: $parameter_type,)*
                    $(query: &$query,)?
                    $(body: &$body,)?
                    $(body: &$optional,)?
                ) -> Call<<$answer as Answer>::Read> {
                    let path = format_args!($path $(, $parameter = Escaped(&$parameter))*).to_string();
                    Call::new(
                        Request::new(Endpoint::$name, path)
                            $(.with_query::<$query>(query))?
                            $(.with_body::<$body>(body))?
                            $(.with_body::<$optional>(body))?
                    )
                }
            )*)*
        }
    };
}

pub(super) use endpoints;
