"""Run the `opkit` command as `python -m opkit`."""

from opkit._cli import main

if __name__ == "__main__":
    main(prog_name="opkit")
