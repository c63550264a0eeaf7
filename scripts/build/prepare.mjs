/**
 * The `prepare` and `prepack` scripts: builds the complete package, after installing what the build needs. For a git
 * dependency npm runs `prepare` and pnpm runs `prepack`, as `npm pack` does.
 */
import { realpathSync } from 'node:fs'
import { dirname } from 'node:path'
import { fileURLToPath } from 'node:url'
import { installDependencies } from './install-dependencies.mjs'

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))))
const { npm_command: command = '', npm_config_local_prefix: project } = process.env
const isPrepack = process.env.npm_lifecycle_event === 'prepack'

// npm also runs `prepare` after `npm ci` and `npm install` in a clone, where no package is wanted.
const isOwnInstall =
  /^(ci|install)/.test(command) && project !== undefined && realpathSync(project) === root

if (isPrepack || !isOwnInstall) {
  installDependencies(root)
  // `prepack` builds from scratch, so that a tarball holds nothing of deleted sources.
  if (!isPrepack) process.argv.push('--if-stale', '--complete')
  await import('./build.mjs')
}
