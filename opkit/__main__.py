"""`python -m opkit`, the same as `opkit`."""

from opkit._cli import main

if __name__ == "__main__":
    main(prog_name="opkit")
