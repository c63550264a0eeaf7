/**
 * What the environment says about how this program is run.
 */
import process from 'node:process'

/** `NODE_ENV=production`: then nothing is put where nobody asked for it. */
export function isProduction(): boolean {
  // Not `process.env.NODE_ENV`, which webpack replaces with the mode of the build.
  return Reflect.get(process.env, 'NODE_ENV') === 'production'
}
