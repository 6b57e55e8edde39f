"""Define a table in SQLModel's global metadata, which rejects a second definition."""

import sqlmodel


class Shop(sqlmodel.SQLModel, table=True):
    __tablename__ = "shops"

    name: str = sqlmodel.Field(primary_key=True)
    size: int
