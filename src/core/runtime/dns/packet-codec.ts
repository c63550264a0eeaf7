/**
 * The `dns-packet` package. It calls `require('buffer')`, which fails in an ES module bundle made by esbuild, so
 * `scripts/build/package/embed-files.mjs` replaces this file with a copy of the package that uses the global `Buffer`.
 */
import library from 'dns-packet'

export const dnsPacket: typeof library = library
