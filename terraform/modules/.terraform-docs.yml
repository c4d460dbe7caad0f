# The reference in each module's README. `UPDATE_EXPECT=1 make check SUITE=terraform` writes it.
formatter: markdown document
sections: { show: [requirements, inputs, outputs] }
settings: { anchor: false, escape: false }
sort: { enabled: false }
output: { file: README.md }
