"""Track the *dynamic kinds*: those that `"*"` stands for in `owns=` and `@opkit.references`."""
