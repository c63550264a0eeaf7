/**
 * Turns a file of SQL into a module, so that the package reads no file at run time and can be bundled.
 * CONTRIBUTING.md has the format.
 */
import { nameRoutines } from './sql-routines.mjs'

/** Drops a byte order mark and the `-- |` comments, and splits at the lines that hold only `;`. Every other character is kept. */
export function parseSql(path, source) {
  const text = source
    .replace(/^\uFEFF/, '')
    .replaceAll('\r\n', '\n')
    .replace(/^[ \t]*-- \|.*\n?/gm, '')
  const statements = text.split(/\n;(?:\n|$)/)
  if (statements.pop().trim() !== '' || statements.length === 0) {
    throw new Error(
      `${path}: the last statement must end with a line that holds only ";", as must each statement, and only "-- |" comments may follow it`,
    )
  }
  for (const [index, statement] of statements.entries()) {
    if (statement.trim() === '') throw new Error(`${path}: statement ${index + 1} is empty`)
    const [stray] = /^[ \t]*;.*/m.exec(statement) ?? []
    if (stray !== undefined) {
      throw new Error(
        `${path}: statement ${index + 1} has the line ${JSON.stringify(stray)}; end it with one line that holds only ";", without spaces or a comment`,
      )
    }
  }
  return statements
}

/** A template keeps the line breaks, so that users can read and search the SQL in the package. */
const templateOf = (text) =>
  `\`${text.replace(/[\\`]|\$(?=\{)/g, '\\$&').replaceAll('\r', '\\r')}\``

function routinesModule(path, source) {
  const routines = nameRoutines(path, parseSql(path, source)).map(
    ({ kind, sourceName, name, statement }) =>
      `{ kind: "${kind}", sourceName: "${sourceName}", name: "${name}", statement: ${templateOf(statement)} }`,
  )
  return `export const routines = [${routines.join(',\n')}];\n`
}

/** `src/core/runtime/migrations/sql-files.d.ts` declares the exports. */
export function sqlModule(path, source) {
  if (/(^|\/)routines\/[^/]+$/.test(path)) return routinesModule(path, source)
  const templates = parseSql(path, source).map(templateOf)
  return templates.length === 1
    ? `export const script = ${templates[0]};\nexport const statements = [script];\n`
    : `export const statements = [${templates.join(',\n')}];\n`
}

/** The plugin for Vitest, and for tsdown where it bundles `src`. */
export const sqlFiles = () => ({
  name: 'sql-files',
  transform: (source, path) =>
    path.endsWith('.sql') ? { code: sqlModule(path, source), map: null, moduleType: 'js' } : null,
})
