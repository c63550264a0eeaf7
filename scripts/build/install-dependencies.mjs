/**
 * Runs `npm ci` in a clone that lacks a dependency. It imports only Node's own modules.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, lstatSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The npm that runs this script passes its own flags on (`--global`, `--dry-run`, `--omit`), so they are overridden. */
const command =
  'npm ci --ignore-scripts --no-audit --no-fund --include=dev --include=optional --global=false --dry-run=false --json=false --prefix=.'

/**
 * npm only warns of `engines`, and an older Node then fails with an obscure error. The build copies this function's text into
 * the command `holdfast`, so it may use only globals.
 */
export function requireNode(range) {
  const oldest = range.replace('>=', '')
  if (process.versions.node.localeCompare(oldest, 'en', { numeric: true }) >= 0) return
  console.error(`Holdfast needs Node ${oldest} or newer; this is ${process.versions.node}`)
  process.exit(1)
}

export function installDependencies(root) {
  const { dependencies, devDependencies, engines } = JSON.parse(
    readFileSync(join(root, 'package.json'), 'utf8'),
  )
  requireNode(engines.node)
  const modules = join(root, 'node_modules')
  const missing = Object.keys({ ...dependencies, ...devDependencies }).find(
    (name) => !existsSync(join(modules, name, 'package.json')),
  )
  if (missing === undefined) return
  if (lstatSync(modules, { throwIfNoEntry: false })?.isSymbolicLink()) {
    // `npm ci` would empty the folder that the link points to.
    console.error(
      `${missing} is not installed, and node_modules is a link; install it at its target`,
    )
    process.exit(1)
  }
  console.error('Installing the dependencies with "npm ci"')
  // Standard output belongs to the caller: `npm pack` prints the name of the tarball there.
  const { status } = spawnSync(command, { cwd: root, shell: true, stdio: ['ignore', 2, 2] })
  if (status === 0) return
  console.error('"npm ci" failed; its messages above say why')
  process.exit(status ?? 1)
}
