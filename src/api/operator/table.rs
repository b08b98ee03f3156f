//! The code that the table of operations in [`crate::requests`] stands for.

/// An entry has the operation, its document over HTTP, and its routes. A route names the function that reads it.
macro_rules! operations {
    ($($name:ident -> $document:ty {
        $($route:ident: $method:ident $path:literal, $read:expr, $about:literal $(, $(.$with:ident $args:tt)+)?;)*
    })*) => {
        /// Any request of several steps. In JSON it is an object with one member, which has the name of the request.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum AnyOperation {
            $(#[doc = concat!("See [`", stringify!($name), "`].")] $name($name),)*
        }

        $(impl From<$name> for AnyOperation {
            fn from(operation: $name) -> AnyOperation {
                AnyOperation::$name(operation)
            }
        })*

        impl AnyOperation {
            /// Runs the operation for a client of the admin socket.
            pub async fn reply<C: Conversation>(&self, proxy: &mut C) -> Result<Value, C::Fault> {
                match self {
                    $(AnyOperation::$name(operation) => Ok(serde_json::json!(operation.run(proxy).await?)),)*
                }
            }

            /// Runs the operation for a client of HTTP.
            pub async fn document(
                &self,
                proxy: &mut impl Conversation<Fault = Problem>,
                args: &Arguments,
            ) -> Result<Document, Problem> {
                match self {
                    $(AnyOperation::$name(operation) => operation.document(operation.run(proxy).await?, args),)*
                }
            }
        }

        /// The name of each operation, with the names of its routes.
        pub static OPERATIONS: &[(&str, &[&str])] = &[$((stringify!($name), &[$(stringify!($route)),*]),)*];

        /// The routes of all operations.
        pub static OPERATION_ROUTES: &[(Route, ReadOperation)] = &[$($((
            Route::new(stringify!($route), Method::$method, $path, $about, Answers::Json(schema::<$document>))
                $($(.$with $args)+)?,
            |args| $read(args).map(AnyOperation::$name),
        ),)*)*];
    };
}

pub(crate) use operations;
