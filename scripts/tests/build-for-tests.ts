/**
 * Builds before the tests when a source is newer than the build. The tests load its modules, and tests of whole processes start
 * what a user would start.
 */
import { execFileSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'

export function setup(): void {
  // CI and the long tests start Vitest several times, and must not rebuild under a file that is running.
  if (process.env.HOLDFAST_BUILT_CHECKOUT === process.cwd()) return
  execFileSync(
    process.execPath,
    [fileURLToPath(new URL('../build/build.mjs', import.meta.url)), '--if-stale'],
    { stdio: 'inherit' },
  )
}
