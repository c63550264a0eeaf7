/**
 * `npm run docs [-- --serve]`: builds the documentation site in `build/site`, with the API reference, the Lab and `llms.txt`.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { entries } from '../build/package/layout.mjs'
import { isLowLevel } from '../checks/public-api.mjs'
import { root } from '../sources.mjs'
import { contents, llmsText } from './contents.mjs'

const docs = join(root, 'docs')
const site = join(root, 'build/site')
const run = (file, ...parameters) => execFileSync(file, parameters, { cwd: docs, stdio: 'inherit' })
const tool = (...command) => run('npx', '--no-install', ...command)

/** One small module for each import path, so that the reference has a page of that name. */
function writeReference() {
  const folder = join(root, 'build/reference')
  const entryPoints = entries.map(({ subpath: path, file: entryFile }) => {
    const name = `holdfast${path.slice(1)}`
    const note = isLowLevel(name)
      ? ' * Low-level: for authors of drivers, protocols and checkers.\n'
      : ''
    const file = join(folder, `${name.replaceAll('/', '-')}.d.ts`)
    mkdirSync(folder, { recursive: true })
    writeFileSync(
      file,
      `/**\n${note} * @module ${name.replaceAll('/', '-')}\n */\nexport * from '../../dist/${entryFile}'\n`,
    )
    return file
  })
  const compilerOptions = {
    module: 'nodenext',
    target: 'esnext',
    strict: true,
    skipLibCheck: true,
    types: ['node'],
  }
  writeFileSync(
    join(folder, 'tsconfig.json'),
    JSON.stringify({ compilerOptions, files: entryPoints }),
  )
  tool('typedoc', '--tsconfig', join(folder, 'tsconfig.json'), ...entryPoints)
}

if (!existsSync(join(docs, 'node_modules')))
  run('npm', 'ci', '--ignore-scripts', '--no-audit', '--no-fund')
run(process.execPath, join(root, 'scripts/build/build.mjs'), '--if-stale')
writeReference()
tool('vitepress', 'build')

const table = contents(join(docs, 'README.md'))
const listed = table.parts.flatMap(({ sections }) => sections).flatMap(({ pages }) => pages)
// A page of the newcomer's path is also listed under its area.
const paths = [...new Set(listed.map(({ path }) => path))]
for (const path of paths) cpSync(join(docs, path), join(site, path))
writeFileSync(join(site, 'llms.txt'), llmsText(table, ''))
writeFileSync(
  join(site, 'llms-full.txt'),
  paths.map((path) => readFileSync(join(docs, path), 'utf8')).join('\n\n'),
)
cpSync(join(root, 'dist/tools/lab/index.html'), join(site, 'lab/index.html'))

if (process.argv.includes('--serve')) tool('vitepress', 'preview')
else console.log('The site is in build/site. To read it: npm run docs -- --serve')
