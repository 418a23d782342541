"""Publishes a short sound, in a bucket whose CORS rules name only an application."""

import io
import wave

from support import policy, s3

data = io.BytesIO()
with wave.open(data, "wb") as sound:
    sound.setparams((1, 1, 8000, 0, "NONE", ""))
    sound.writeframes(bytes([96] * 10 + [160] * 10) * 100)
rules = [{"AllowedOrigins": ["https://app.test"], "AllowedMethods": ["GET"]}]
s3.create_bucket(Bucket="sounds")
s3.put_bucket_cors(Bucket="sounds", CORSConfiguration={"CORSRules": rules})
s3.put_bucket_policy(Bucket="sounds", Policy=policy("GetObject", "sounds/*"))
s3.put_object(Bucket="sounds", Key="tone.wav", Body=data.getvalue(), ContentType="audio/wav")
