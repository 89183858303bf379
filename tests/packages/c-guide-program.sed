# With `sed -n`, prints the complete program of the C guide, whose other blocks are excerpts.
/^## Direct calls in C$/,/^```$/{
    /^```c$/,/^```$/{
        /^```/!p
    }
}
