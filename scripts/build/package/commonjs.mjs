/**
 * Builds the code of `dist/cjs`, for Jest, which can `require` an ES module only with `--experimental-vm-modules`.
 * Each entry point runs the chunks of `dist/esm` through `commonjs-loader.cjs`.
 */
import { build } from 'rolldown'
import { read, root } from '../../sources.mjs'
import { licences } from '../licences.mjs'
import { chunkName, entryFiles } from './layout.mjs'

/** Imports of the dependencies that have no CommonJS build. They are bundled. */
const esmOnlyImport = /(?:from |import[ (])"((?:jose|devalue)(?:\/[^"]+)?)"/g

const entryText = (
  name,
) => `// In a bundle, a module has no file name, and the bundler has converted the ES module.
module.exports = module.filename === undefined ? require("../esm/${name}") : require("./loader.js").loadEntry("./${name}");
`

/** @param chunks the files of `dist/esm`. @returns pairs of a name and a text. */
export async function buildCommonJs(chunks) {
  const imported = chunks.flatMap(([, code]) =>
    [...code.matchAll(esmOnlyImport)].map(([, id]) => id),
  )
  const nameOf = (id) => `dependency-${chunkName(id.replace('@', ''))}`
  const { output } = await build({
    cwd: root,
    input: Object.fromEntries(imported.map((id) => [nameOf(id), id])),
    platform: 'node',
    plugins: [licences()],
    checks: { bundlerTimings: false },
    output: {
      format: 'cjs',
      strict: true,
      chunkFileNames: 'dependency-[name]-[hash].js',
      comments: { legal: true, annotation: false, jsdoc: false },
    },
    write: false,
  })
  const paths = Object.fromEntries(imported.map((id) => [id, `./${nameOf(id)}.js`]))
  return [
    ...output.map(({ fileName, code, source }) => [fileName, code ?? source]),
    ['dependencies.js', `module.exports = ${JSON.stringify(paths, null, 2)};\n`],
    ['loader.js', read('scripts/build/package/commonjs-loader.cjs')],
    ...entryFiles.map((path) => `${chunkName(path)}.js`).map((name) => [name, entryText(name)]),
  ]
}
