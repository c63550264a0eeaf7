/**
 * Compiles the sources to `dist` file by file: JavaScript, and type declarations as `isolatedDeclarations` allows. Each
 * output depends on its own source alone, so a rebuild compiles only what changed. `x.sql` becomes the module `x.sql.js`.
 */
import { cpSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, posix, relative } from 'node:path'
import { transformSync } from 'rolldown/utils'
import { sqlModule } from './sql-files.mjs'

const options = {
  target: 'node26',
  tsconfig: false,
  typescript: {
    onlyRemoveTypeImports: true,
    rewriteImportExtensions: 'rewrite',
    declaration: { sourcemap: false },
  },
}

/** Each folder of sources, with its place in the build. `holdfast simulate` runs the scenarios in a clone. */
export const sourceRoots = {
  src: 'dist',
  'tests/scenarios': 'dist/testing/scenarios',
}

const rootOf = (path) => Object.keys(sourceRoots).find((folder) => path.startsWith(`${folder}/`))
const builtPath = (path) => sourceRoots[rootOf(path)] + path.slice(rootOf(path).length)

/** Everything but the pages, which are bundled for the browser. */
function sources(root) {
  return Object.keys(sourceRoots)
    .flatMap((folder) => readdirSync(join(root, folder), { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile() && /\.(tsx?|cjs|sql)$/.test(entry.name))
    .map((entry) => relative(root, join(entry.parentPath, entry.name)).replaceAll('\\', '/'))
    .filter((path) => !path.endsWith('.d.ts') && !/\/page\/|^src\/tools\/lab\//.test(path))
}

/** Points the imports from another source root at their place in the build. */
function relocateImports(path, text) {
  return text.replace(/(?<=\b(?:from |import\s*\(?\s*)')\.\.\/[^']+/g, (specifier) => {
    const target = posix.join(posix.dirname(path), specifier)
    if (rootOf(target) === undefined || rootOf(target) === rootOf(path)) return specifier
    const relocated = posix.relative(posix.dirname(builtPath(path)), builtPath(target))
    return relocated.startsWith('.') ? relocated : `./${relocated}`
  })
}

/** Points the imports of `x.sql` in compiled code at `x.sql.js`. */
export const rewriteSqlImports = (code) => code.replace(/^(import .* from "\..*\.sql)"/gm, '$1.js"')

/** `instanceof` recognizes the errors of another copy of the package by the names of their classes, which minifiers change. */
const keepErrorNames = (code) =>
  code.replace(/^(?:export )?class (\w+) extends \w*Error \{/gm, '$& static name = "$1";')

const modifiedMs = (path) => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0

/** A program that lacks an optional peer must compile without `skipLibCheck`; the peer's types are then `any`. */
export function ignoringMissing(peers, declaration) {
  return declaration.replace(
    /^.*(?:from |import\()['"]((?:@[^/'"]+\/)?[^/'"]+).*$/gm,
    (line, name) =>
      Object.hasOwn(peers, name) && !/^\s*\/?\*/.test(line) ? `// @ts-ignore\n${line}` : line,
  )
}

/** @param overwritten paths below `dist` that a later step replaces. They are compiled even if unchanged. */
export function transpile(root, { changedOnly, overwritten = [] }) {
  const { version, peerDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  for (const path of sources(root)) {
    const source = join(root, path)
    const stem = join(root, builtPath(path).replace(/\.tsx?$/, ''))
    if (path.endsWith('.cjs')) {
      if (!changedOnly || modifiedMs(stem) < modifiedMs(source)) cpSync(source, stem)
      continue
    }
    if (path.endsWith('.sql')) {
      if (changedOnly && modifiedMs(`${stem}.js`) > modifiedMs(source)) continue
      mkdirSync(dirname(stem), { recursive: true })
      writeFileSync(`${stem}.js`, sqlModule(path, readFileSync(source, 'utf8')))
      continue
    }
    const isKept =
      changedOnly && !overwritten.some((one) => join(root, 'dist', one) === `${stem}.js`)
    if (isKept && modifiedMs(`${stem}.d.ts`) > modifiedMs(source)) continue
    const text = relocateImports(path, readFileSync(source, 'utf8')).replace(
      'holdfast.state@source',
      `holdfast.state@${version}`,
    )
    const { code, declaration, errors, helpersUsed } = transformSync(path, text, options)
    if (errors.length > 0) throw new Error(`${path}: ${errors[0].message}`)
    // The package does not depend on the compiler's helpers. Scenarios are not shipped.
    const [helper] = Object.keys(helpersUsed)
    if (helper !== undefined && !path.endsWith('.sim.ts')) {
      throw new Error(`${path}: Node lacks this syntax, and it would need the helper ${helper}`)
    }
    mkdirSync(dirname(stem), { recursive: true })
    writeFileSync(`${stem}.js`, rewriteSqlImports(keepErrorNames(code)))
    writeFileSync(
      `${stem}.d.ts`,
      ignoringMissing(peerDependencies, declaration).replace(
        /((?:from|import|module)\s*\(?\s*['"]\.[^'"]*)\.tsx?(?=['"])/g,
        '$1.js',
      ),
    )
  }
}
