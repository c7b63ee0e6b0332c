"""What an operator needs without a checkout: the collection, our sources, a new inventory."""
