"""Gray failures of real nodes: parts that go on running, but work badly."""
