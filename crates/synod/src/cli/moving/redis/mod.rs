//! Moving from Redis or Valkey, and back.
