/**
 * `npm start`: installs and builds what is missing, then runs `holdfast demo` in this process.
 */
import { dirname, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { installDependencies } from './build/install-dependencies.mjs'

const root = dirname(dirname(fileURLToPath(import.meta.url)))
const flags = process.argv.slice(2)
installDependencies(root)
process.argv = [...process.argv.slice(0, 2), '--if-stale', '--chunks']
await import('./build/build.mjs')

const command = join(root, 'dist/tools/cli/main.js')
const { withEngines } = await import('../build/shop/shared/start-engines.js')
process.argv = [process.argv[0], command, 'demo', ...(await withEngines(flags))]
await import(pathToFileURL(command).href)
