// The program of the thread that `thread.mjs` starts.
