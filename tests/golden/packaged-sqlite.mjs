/** Preloaded by `environmentOf`: in this thread, `node:sqlite` is the package that an old release ran on. */
import { createRequire, registerHooks } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'

const build = new URL(import.meta.url).searchParams.get('build')
const file = createRequire(join(build, 'package.json')).resolve('@photostructure/sqlite')
const packaged = { url: pathToFileURL(file).href, shortCircuit: true }

registerHooks({
  resolve: (name, context, next) => (name === 'node:sqlite' ? packaged : next(name, context)),
})
