/**
 * The programs of the worker threads as self-contained scripts, by their path below `dist`, for bundled programs.
 * `scripts/build/package/embed-files.mjs` fills this in when the package is built.
 */
export const embeddedWorkers: Readonly<Record<string, string>> = {}
