/**
 * Names each routine of a file after its text, so that processes of different releases can share a database: each calls
 * exactly the routines that it was built with.
 */
import { createHash } from 'node:crypto'

/** The limit of Postgres, which silently cuts longer names. MySQL allows 64. */
const nameLengthMax = 63

/** A quote inside a string must be doubled: only MySQL reads a backslash as an escape. */
const quoted = /'[^']*'|"[^"]*"|`[^`]*`/.source
const quotedOrComment = new RegExp(`(${quoted})|[ \\t]*--.*`, 'g')
const quotedOrSpace = new RegExp(`(${quoted})|\\s+`, 'g')
const definition =
  /^create (?:or replace )?(function|procedure) (?:if not exists )?(holdfast_\w+)\(/gim
/** A table with the name of a routine is followed by a space. */
const reference = /\bholdfast_\w+(?=\()/g

const withoutComments = (statement) =>
  statement
    .replace(quotedOrComment, '$1')
    .replace(/\n{2,}/g, '\n')
    .trim()

const withoutLayout = (text) => text.replace(quotedOrSpace, (_, string) => string ?? ' ')

function parseRoutine(path, statement, index) {
  const text = withoutComments(statement)
  const definitions = [...text.matchAll(definition)]
  if (definitions.length !== 1) {
    throw new Error(
      `${path}: statement ${index + 1} creates ${definitions.length} routines; expected one, named holdfast_…`,
    )
  }
  const [[, kind, sourceName]] = definitions
  return { kind: kind.toLowerCase(), sourceName, text }
}

/** The digest covers the routine and all that it calls, directly or not. */
function digestOf(routine, bySourceName) {
  const reached = new Set([routine])
  const hash = createHash('sha256')
  // The loop also visits what it adds to the set.
  for (const { text } of reached) {
    hash.update(withoutLayout(text))
    for (const name of text.match(reference)) {
      if (bySourceName.has(name)) reached.add(bySourceName.get(name))
    }
  }
  return hash.digest('hex').slice(0, 8)
}

/** Returns the routines as `Routine` in `src/core/runtime/migrations/sql-routines.ts` describes them. */
export function nameRoutines(path, statements) {
  const routines = statements.map((statement, index) => parseRoutine(path, statement, index))
  const bySourceName = new Map(routines.map((routine) => [routine.sourceName, routine]))
  const names = new Map()
  for (const routine of routines) {
    const { sourceName, text } = routine
    if (names.has(sourceName)) throw new Error(`${path}: ${sourceName} is defined twice`)
    for (const [, callee] of text.matchAll(/\bcall (holdfast_\w+)/gi)) {
      if (bySourceName.has(callee)) continue
      throw new Error(`${path}: ${sourceName} calls ${callee}, which this file does not define`)
    }
    const name = `${sourceName}_${digestOf(routine, bySourceName)}`
    if (name.length > nameLengthMax) {
      throw new Error(`${path}: ${name} is longer than ${nameLengthMax} characters`)
    }
    names.set(sourceName, name)
  }
  return routines.map(({ kind, sourceName, text }) => ({
    kind,
    sourceName,
    name: names.get(sourceName),
    statement: text.replace(reference, (name) => names.get(name) ?? name),
  }))
}
