"""The campaign beside Java: `draw` makes a `plan`, `trial` runs it, and `judge` compares the `outcome` on both servers."""
