//! Generates the gRPC methods that send one request to the node on behalf of the caller.

/// Each entry has the method's signature, the conversion of its message (which may use `?`), and the
/// function that converts the reply. `async_trait` does not look into macros, so this writes its signature.
/// After `by`, an entry may name a request extension whose function `narrow` first edits the reply.
macro_rules! unary_calls {
    ($(
        $name:ident($in:ident) -> $out:ident:
            |$message:pat_param| $ask:expr, $reply:expr $(, by $extension:ty)?;
    )+) => {$(
        fn $name<'s: 'f, 'f>(
            &'s self,
            request: tonic::Request<pb::$in>,
        ) -> futures_util::future::BoxFuture<'f, tonic::Result<tonic::Response<pb::$out>>> {
            Box::pin(async move {
                let who = super::identity::caller(request.extensions())?;
                $(let extension = request.extensions().get::<$extension>().copied();)?
                let $message = request.into_inner();
                let reply = self.node.begin_by(who, $ask).await;
                $(let reply = extension.into_iter().fold(reply, <$extension>::narrow);)?
                let convert: fn(_) -> Result<pb::$out, crate::etcd::Rejection> = $reply;
                Ok(tonic::Response::new(convert(reply)?))
            })
        }
    )+};
}

pub(super) use unary_calls;
