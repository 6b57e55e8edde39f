"""Connect, start and stop the components of an operator, and react to changes of leadership and discovery."""
