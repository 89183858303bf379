"""What all layers share, and what the native module calls. Nothing here needs that module.

* `_warnings` issues a `DeliveryWarning`, `_patches` lists and installs all that logdrive replaces in
  other modules, and `_environment` reads variables.
* `_formatting`, `_values`, `_exceptions` and `_location` make a record's message and attributes.
* `_requests` and `_trace` find its request and span, which `_creation` keeps in the table of `_records`.
* `_collector`, `_gevent` and `_upcalls` serve only the native module.
"""
