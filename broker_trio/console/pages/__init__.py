"""The pages of the console: each asks `ops/` or the admin client, and fills a template."""
