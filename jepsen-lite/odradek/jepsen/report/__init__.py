"""Renders a run's verdict as an HTML report and as JUnit XML."""
