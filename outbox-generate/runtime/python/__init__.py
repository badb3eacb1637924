"""The modules that `outbox generate python` joins into one file."""
