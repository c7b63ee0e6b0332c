"""Shows and cancels pending timers: `mq.admin.timers`, in timers.py."""
