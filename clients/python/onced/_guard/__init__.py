"""The parts of onced.web.Guard."""
