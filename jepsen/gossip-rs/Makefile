# Without this file, `make test` would find the folder `test`, and succeed without running anything.
.PHONY: test

test:
	bin/test --strict
