/**
 * The files of the console's page by name, for bundled programs. `scripts/build/package/embed-files.mjs` fills this in when the
 * package is built.
 */
export const embeddedPage: Readonly<Record<string, string>> = {}
