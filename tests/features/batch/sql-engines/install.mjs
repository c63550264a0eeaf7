/**
 * Installs DuckDB's client and Apache Arrow into this folder on demand: they are too large for the root package.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const folder = fileURLToPath(new URL('.', import.meta.url))

/** @returns a new instance of DuckDB, which downloads no extensions. */
export function duckdbInstance(path = ':memory:', options = {}) {
  install()
  const { DuckDBInstance } = createRequire(import.meta.url)('@duckdb/node-api')
  const offline = { autoinstall_known_extensions: 'false', autoload_known_extensions: 'false' }
  return DuckDBInstance.create(path, { ...offline, ...options })
}

export function install() {
  const lock = readFileSync(join(folder, 'package-lock.json'), 'utf8')
  const stamp = join(folder, 'node_modules', '.holdfast-lock')
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === lock) return
  const values = ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline']
  execFileSync('npm', values, { cwd: folder, stdio: 'pipe' })
  writeFileSync(stamp, lock)
}
