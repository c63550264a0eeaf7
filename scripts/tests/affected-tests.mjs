/**
 * Which tests a change to some sources can affect, by the imports that they really have.
 */
import { importsOf } from '../sources.mjs'

/** They import whole entry points or run the built package, and so may use any source. */
const spansAllAreas =
  /^tests\/(api|contract|deploys|docs|examples|failures|golden|nextjs|orms|package|security)\//

/** An import of types alone cannot change what a test does. */
export const runtimeImportsOf = (path) =>
  importsOf(path)
    .filter(({ typeOnly }) => !typeOnly)
    .map(({ target }) => target.replace(/^holdfast$/, 'src/index.ts'))
    .map((target) => target.replace(/^holdfast\/(.+)/, 'src/api/$1.ts'))

/**
 * @param changed folders or files below `src`.
 * @returns the test files beside them, those that reach them by imports, and those of all areas.
 */
export function affectedTests(changed, files, importsOfFile = runtimeImportsOf) {
  const importers = new Map()
  for (const path of files) {
    for (const target of importsOfFile(path)) {
      if (!importers.has(target)) importers.set(target, [])
      importers.get(target).push(path)
    }
  }
  const isChanged = (path) =>
    changed.some((one) => `${path.replace(/^(src|tests)\//, '')}/`.startsWith(`${one}/`))
  const affected = new Set([...files, ...importers.keys()].filter(isChanged))
  // The loop also visits the files that it adds.
  for (const path of affected)
    for (const importer of importers.get(path) ?? []) affected.add(importer)
  return files.filter(
    (path) => path.endsWith('.test.ts') && (affected.has(path) || spansAllAreas.test(path)),
  )
}
