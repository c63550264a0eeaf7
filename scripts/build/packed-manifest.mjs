/**
 * Renames the script `prepare` while the package is packed, and restores it afterwards. A git install needs that script.
 * A tarball does not, and npm 11 warns about it there.
 */
import { readFileSync, writeFileSync } from 'node:fs'

const names = ['"prepare":', '"prepare:clone":']
if (process.argv[2] === 'restore') names.reverse()
writeFileSync('package.json', readFileSync('package.json', 'utf8').replace(...names))
