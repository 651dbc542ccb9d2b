"""Controls of the safety proof: mutants that must fail, and executions of every action."""
