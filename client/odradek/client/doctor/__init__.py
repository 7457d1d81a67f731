"""The checks of `odradek doctor` and of the console: `fact_finding` collects `facts`, and `diagnosis` judges them."""
