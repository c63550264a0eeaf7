/**
 * What the environment says about how this program is run.
 */

/** Whether `NODE_ENV` is `production`, where the default SQLite file is refused. */
export function isProduction(): boolean {
  // Not `process.env.NODE_ENV`, which webpack replaces with the mode of the build.
  return Reflect.get(process.env, 'NODE_ENV') === 'production'
}
