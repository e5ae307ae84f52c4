//! Former paths and signatures.

use crate::bucket::{BucketError, RequestError};

impl From<RequestError> for BucketError {
    fn from(error: RequestError) -> BucketError {
        BucketError(error.to_string())
    }
}

macro_rules! former_bucket_methods {
    () => {
        #[doc(hidden)]
        fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), BucketError>> {
            Box::pin(self.put_object(name, parts).err_into())
        }

        #[doc(hidden)]
        fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, BucketError>> {
            Box::pin(self.create_object(name, bytes).err_into())
        }

        #[doc(hidden)]
        fn get<'a>(
            &'a self,
            name: &'a str,
            range: Option<Range<u64>>,
        ) -> BoxFuture<'a, Result<Option<Bytes>, BucketError>> {
            Box::pin(self.get_object(name, range).err_into())
        }

        #[doc(hidden)]
        fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>> {
            Box::pin(self.list_objects(folder).err_into())
        }

        #[doc(hidden)]
        fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), BucketError>> {
            Box::pin(self.delete_objects(names).err_into())
        }
    };
}
