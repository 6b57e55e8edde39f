"""Find an operator's bugs by changing one field of an example at a time, within its CRD's schema."""
