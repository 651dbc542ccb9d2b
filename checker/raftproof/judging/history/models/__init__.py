"""Sequential models of stores, against which histories are judged."""
