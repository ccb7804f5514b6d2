"""Starts real servers, talks to them and troubles them, on asyncio and the standard library.

launcher: `programs`, `ensemble`
client:   `connection` (the protocol), `session` (the timers of real libraries)
faults:   `faults`, on `network` and `sandbox`
"""
