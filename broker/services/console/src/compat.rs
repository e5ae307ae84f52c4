//! Former signatures.

macro_rules! former_host_methods {
    () => {
        #[doc(hidden)]
        fn latest_clip<'a>(
            &'a self,
            stream: &'a str,
            seconds: u32,
            user: &'a Principal,
            holder: Holder,
        ) -> BoxFuture<'a, Result<Clip, String>> {
            Box::pin(self.video_clip(stream, seconds, user, holder).map_err(|error| error.to_string()))
        }
    };
}
