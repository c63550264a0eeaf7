/**
 * Reports what an install of the built package puts on a user's disk, with every dependency. It has no limit.
 *
 *   node scripts/build/install-size.mjs
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative, sep } from 'node:path'
import { root } from '../sources.mjs'

const blockBytes = 4_096
const npm = (cwd, ...args) =>
  execFileSync('npm', [...args, '--loglevel=error'], { cwd, encoding: 'utf8' })

/** The bytes of each package, in whole disk blocks. */
function sizesIn(modules) {
  const sizes = new Map()
  for (const entry of readdirSync(modules, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    const [first, second] = relative(modules, path).split(sep)
    if (!entry.isFile() || first.startsWith('.')) continue
    const name = first.startsWith('@') ? `${first}/${second}` : first
    sizes.set(
      name,
      (sizes.get(name) ?? 0) + Math.ceil(statSync(path).size / blockBytes) * blockBytes,
    )
  }
  return [...sizes].sort(([, a], [, b]) => b - a)
}

execFileSync(process.execPath, [join(root, 'scripts/build/build.mjs'), '--if-stale', '--complete'])
const folder = mkdtempSync(join(tmpdir(), 'holdfast-size-'))
try {
  const tarball = join(
    folder,
    npm(root, 'pack', '--ignore-scripts', '--pack-destination', folder).trim().split('\n').at(-1),
  )
  writeFileSync(join(folder, 'package.json'), '{ "private": true }')
  npm(folder, 'install', '--no-audit', '--no-fund', '--prefer-offline', tarball)
  const sizes = sizesIn(join(folder, 'node_modules'))
  const total = sizes.reduce((sum, [, bytes]) => sum + bytes, 0)
  for (const [name, bytes] of [
    ...sizes,
    [`in all, ${sizes.length} packages`, total],
    ["Holdfast's tarball", statSync(tarball).size],
  ]) {
    console.log(`${(bytes / 1e6).toFixed(1).padStart(6)} MB  ${name}`)
  }
} finally {
  rmSync(folder, { recursive: true, force: true })
}
