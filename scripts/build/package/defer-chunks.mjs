/**
 * Keeps sharding and search out of programs that import `holdfast/data` for something else. Node loads all that an ES module
 * re-exports, and `shards()` is synchronous, so it cannot wait for an `import()`. Only CommonJS loads synchronously everywhere,
 * also under Jest and in bundlers. So each chunk `X.js` of these features becomes four files:
 *
 *   X.cjs          its code, as a function of its imports
 *   X.require.cjs  requires that file when it is called
 *   X.load.js      has its imports, runs the code once on demand, and gives the entry point functions that do so
 *   X.js           its exports, for the other chunks
 */
import { parseSync, Visitor } from 'rolldown/utils'

const deferringEntry = 'data.js'
export const deferredFeatures = ['sharding', 'search']
export const deferredPrefix = 'deferred-'

const isDeferred = (specifier) => specifier.startsWith(`./${deferredPrefix}`)
const sibling = (name, extension) => name.replace(/\.js$/, extension)
const textOf = (code, { start, end }) => code.slice(start, end)
const listOf = (names) => `{ ${names.join(', ')} }`

function parseChunk(name, code) {
  const { program } = parseSync(name, code)
  const imports = program.body.filter(({ type }) => type === 'ImportDeclaration')
  const exports = program.body.findLast(({ type }) => type === 'ExportNamedDeclaration')
  const dynamicImports = []
  new Visitor({ ImportExpression: (node) => void dynamicImports.push(node) }).visit(program)
  return { imports, exports, dynamicImports }
}

/** Each `import()` stays in the ES module, where Jest's loader and the bundlers handle it. */
function codeFile(code, { imports, exports, dynamicImports }, bindings) {
  let body = ''
  let position = imports.at(-1)?.end ?? 0
  for (const [index, { start, end }] of dynamicImports.entries()) {
    body += `${code.slice(position, start)}__imports.dynamic[${index}]()`
    position = end
  }
  const members = exports.specifiers.map(({ exported, local }) => `${exported.name}: ${local.name}`)
  return `module.exports = function (__imports) {
"use strict";
const ${listOf(bindings)} = __imports.bindings;${body}${code.slice(position, exports.start)}return ${listOf(members)};
};
`
}

/** A bundler accepts a missing package only if its `import()` is inside `try`, and the source's `try` stays in `X.cjs`. */
function importer(code, node) {
  const call = textOf(code, node)
  if (node.source.value?.startsWith('./')) return `() => ${call}`
  return `async () => { try { return await ${call}; } catch (error) { throw error; } }`
}

/** @param lazyImport imports `lazyModule`, through which the simulator runs the code before its first event. */
function loadFile(name, code, { imports, dynamicImports }, functions, lazyImport) {
  const lines = []
  const bindings = []
  for (const [index, declaration] of imports.entries()) {
    const { source, specifiers } = declaration
    if (!isDeferred(source.value)) {
      lines.push(textOf(code, declaration))
      bindings.push(...specifiers.map(({ local }) => local.name))
      continue
    }
    lines.push(`import { __load as __load${index} } from "${sibling(source.value, '.load.js')}";`)
    for (const { local, imported } of specifiers) {
      bindings.push(`${local.name}: __load${index}().${imported.name}`)
    }
  }
  const dynamic = dynamicImports.map((node) => importer(code, node))
  return [
    ...lines,
    lazyImport,
    `import __require from "./${sibling(name, '.require.cjs')}";`,
    'let __loaded;',
    `const __load = () => __loaded ??= __require()({ bindings: ${listOf(bindings)}, dynamic: [${dynamic.join(', ')}] });`,
    '__lazyModule(async () => __load());',
    ...functions.map((one) => `function ${one}(...given) { return __load().${one}(...given); }`),
    `export ${listOf(['__load', ...functions])};\n`,
  ].join('\n')
}

function exportsFile(name, { exports }) {
  const names = listOf(exports.specifiers.map(({ exported }) => exported.name))
  return `import { __load } from "./${sibling(name, '.load.js')}";\nconst ${names} = __load();\nexport ${names};\n`
}

/** @param files pairs of a name and a text. All that the entry point takes from a deferred chunk must be functions. */
export function deferChunks(files) {
  const [, entryCode] = files.find(([name]) => name === deferringEntry)
  const entryImports = parseChunk(deferringEntry, entryCode).imports
  const [core] = files.find(([, code]) => /^export \{.* lazyModule[ ,]/m.test(code))
  const lazyImport = `import { lazyModule as __lazyModule } from "./${core}";`
  return files.flatMap(([name, code]) => {
    if (name === deferringEntry) {
      const deferredImport = new RegExp(`("\\./${deferredPrefix}.*)\\.js"`, 'g')
      return [[name, code.replace(deferredImport, '$1.load.js"')]]
    }
    if (!isDeferred(`./${name}`)) return [[name, code]]
    const chunk = parseChunk(name, code)
    const bindings = chunk.imports.flatMap(({ specifiers }) =>
      specifiers.map(({ local }) => local.name),
    )
    const functions = entryImports
      .filter(({ source }) => source.value === `./${name}`)
      .flatMap(({ specifiers }) => specifiers.map(({ imported }) => imported.name))
    return [
      [sibling(name, '.cjs'), codeFile(code, chunk, bindings)],
      [
        sibling(name, '.require.cjs'),
        `module.exports = () => require("./${sibling(name, '.cjs')}");\n`,
      ],
      [sibling(name, '.load.js'), loadFile(name, code, chunk, functions, lazyImport)],
      [name, exportsFile(name, chunk)],
    ]
  })
}
