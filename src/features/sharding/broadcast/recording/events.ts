/**
 * The row events of a broadcast, as its triggers store them in the row log.
 *
 * A stored image has a line of JSON with the column names and the session's settings, and then the values. It therefore stays
 * readable when the columns change.
 *
 * An image is a row before or after a change. The log is flat, and `toActions` groups it into actions: the rows that the user
 * wrote, which a copy must write too, and their effects, which the copy's own triggers and cascades will produce. Each engine
 * logs in another order. For an update of `plans` whose BEFORE trigger inserts into `audit`:
 *
 *     Postgres   BEFORE UPDATE plans, NESTED INSERT audit, UPDATE plans
 *     MySQL      NESTED INSERT audit, UPDATE plans
 *     SQLite     BEFORE UPDATE plans, BEFORE INSERT audit, INSERT audit, UPDATE plans
 *
 * Each gives one action, with the update in `rows` and the insert in `effects`.
 */

import type { Dialect } from '../../database/dialects.ts'
import { textLiteral } from '../../database/literals.ts'
import type { RowEvent } from '../../row-log/log.ts'

/** Entries of the log that are not rows. */
export const markers = {
  /** A statement begins on Postgres, and a row on SQLite. The verb follows. */
  before: 'BEFORE ',
  /** A trigger or a cascade wrote this row. The verb follows. */
  nested: 'NESTED ',
  /** SQLite: the row that is about to be written has a unique value of this one. */
  conflict: 'CONFLICT',
}

export interface Header {
  readonly columns: readonly string[]
  /** The writer had switched foreign keys off, or on SQLite deferred them. */
  readonly isUnchecked?: boolean | number
  /** MySQL: the time zone in which the row is to be written. */
  readonly zone?: string
}

export interface Image {
  readonly header: Header
  /** The SQL literal of each column. */
  readonly values: ReadonlyMap<string, string>
}

export interface Change {
  readonly table: string
  readonly verb: 'INSERT' | 'UPDATE' | 'DELETE' | 'TRUNCATE'
  readonly before: Image | undefined
  readonly after: Image | undefined
}

/** What a copy repeats at once: a statement on Postgres, and otherwise a row. */
export interface Action {
  /** What the user's statement wrote. */
  readonly rows: Change[]
  /** What triggers and cascades then wrote to broadcast tables. Each database does that by itself. */
  readonly effects: Change[]
  /** SQLite: rows that REPLACE has deleted without firing a trigger. */
  readonly replaced: Change[]
}

/** Splits the text form of a Postgres record. An empty field is NULL. */
function splitRecord(dialect: Dialect, record: string): string[] {
  const literals: string[] = []
  let start = 1
  let isQuoted = false
  for (const { 0: sign, index } of record.matchAll(/[",)]/g)) {
    if (sign === '"') isQuoted = !isQuoted
    if (sign === '"' || isQuoted) continue
    const field = record.slice(start, index)
    const text = field.startsWith('"') ? field.slice(1, -1).replace(/(["\\])\1/g, '$1') : field
    literals.push(field === '' ? 'NULL' : textLiteral(dialect, text))
    start = index + 1
  }
  return literals
}

function parseImage(dialect: Dialect, text: string | undefined): Image | undefined {
  if (text === undefined) return undefined
  const end = text.indexOf('\n')
  const header: Header = JSON.parse(text.slice(0, end))
  const body = text.slice(end + 1)
  const parsers = {
    postgres: () => splitRecord(dialect, body),
    // Texts are in hexadecimal, so no literal has a comma.
    mysql: () => body.split(','),
    sqlite: (): string[] => JSON.parse(body),
  }
  const literals = parsers[dialect.name]()
  return { header, values: new Map(header.columns.map((name, at) => [name, literals[at] ?? ''])) }
}

/** Equal for equal rows, whatever the order of their columns. */
export const imageText = (image: Image | undefined): string =>
  JSON.stringify([...(image?.values ?? [])].sort(([one], [other]) => (one < other ? -1 : 1)))

function toChange(dialect: Dialect, { table, verb, oldRow, newRow }: RowEvent): Change {
  return {
    table,
    verb: verb.replace(markers.nested, '') as Change['verb'],
    before: parseImage(dialect, oldRow),
    after: parseImage(dialect, newRow),
  }
}

const newAction = (): Action => ({ rows: [], effects: [], replaced: [] })

/**
 * A copy repeats each action as one statement. So an action that has rows ends at the marker of the next statement, between a
 * TRUNCATE and other rows, and before a second change of one of its rows, which one statement cannot make.
 *
 * The last case needs its own check, because markers do not separate all statements: row triggers fire at the end of their
 * statement, so a function that it calls can put its own rows in between.
 */
function postgresActions(dialect: Dialect, events: readonly RowEvent[]): Action[] {
  const actions = [newAction()]
  /** The new images of the current action. An event whose old image is among them changes that row again. */
  const written = new Set<string>()
  /** The markers of the current action, such as `UPDATE plans`. */
  let verbs = new Set<string>()
  for (const event of events) {
    const isMarker = event.verb.startsWith(markers.before)
    const isNested = event.verb.startsWith(markers.nested)
    let action = actions.at(-1) as Action
    const last = action.rows.at(-1)
    const changesKind = last && (last.verb === 'TRUNCATE') !== (event.verb === 'TRUNCATE')
    const isRewritten = written.has(`${event.table} ${event.oldRow}`)
    if (last && !isNested && (isMarker || changesKind || isRewritten)) {
      action = newAction()
      actions.push(action)
      written.clear()
      verbs = new Set()
    }
    if (isMarker) {
      verbs.add(`${event.verb.slice(markers.before.length)} ${event.table}`)
      continue
    }
    const change = toChange(dialect, event)
    if (isNested) {
      action.effects.push(change)
      continue
    }
    if (event.newRow !== undefined) written.add(`${event.table} ${event.newRow}`)
    // An update that moves a row to another partition fires the triggers of a deletion and an insertion.
    const previous = action.rows.at(-1)
    const isMove = change.verb === 'INSERT' && previous?.verb === 'DELETE'
    if (isMove && verbs.has(`UPDATE ${event.table}`) && previous.table === event.table)
      action.rows.splice(-1, 1, { ...change, verb: 'UPDATE', before: previous.before })
    else action.rows.push(change)
  }
  return actions
}

/**
 * Each direct row ends an action, because the effects of its triggers are logged before it. Cascades fire no triggers on MySQL,
 * so they are not in the log.
 */
function mysqlActions(dialect: Dialect, events: readonly RowEvent[]): Action[] {
  const actions = [newAction()]
  for (const event of events) {
    const action = actions.at(-1) as Action
    if (event.verb.startsWith(markers.nested)) action.effects.push(toChange(dialect, event))
    else {
      action.rows.push(toChange(dialect, event))
      actions.push(newAction())
    }
  }
  return actions
}

/**
 * Cascades and BEFORE triggers write between a row's marker and the row. Temporary triggers fire first, so what the user's AFTER
 * triggers write follows as actions of its own.
 */
function sqliteActions(dialect: Dialect, events: readonly RowEvent[]): Action[] {
  const actions: Action[] = []
  /** A stack of the markers whose rows have not come yet. `start` is the number of actions at the time of the marker. */
  const open: { readonly id: string; readonly start: number; readonly replaced: Change[] }[] = []
  for (const event of events) {
    const id = `${event.verb.replace(markers.before, '')} ${event.table} ${event.oldRow}`
    if (event.verb.startsWith(markers.before))
      open.push({ id, start: actions.length, replaced: [] })
    else if (event.verb === markers.conflict)
      open.at(-1)?.replaced.push({ ...toChange(dialect, event), verb: 'DELETE' })
    else {
      // A row that was skipped, as by OR IGNORE, leaves its marker behind. So the markers above the matching one are dropped.
      const at = open.findLastIndex((marker) => marker.id === id)
      const [marker] = at < 0 ? [] : open.splice(at)
      // What looked like actions since the marker were this row's effects.
      const effects = actions.splice(marker?.start ?? actions.length).flatMap(changesOf)
      actions.push({ rows: [toChange(dialect, event)], effects, replaced: marker?.replaced ?? [] })
    }
  }
  return actions
}

export const changesOf = ({ rows, effects }: Action): Change[] => [...rows, ...effects]

const parsers = { postgres: postgresActions, mysql: mysqlActions, sqlite: sqliteActions }

export const toActions = (dialect: Dialect, events: readonly RowEvent[]): Action[] =>
  parsers[dialect.name](dialect, events).filter((action) => changesOf(action).length > 0)

/** On MySQL, an image that outgrows `max_allowed_packet` is NULL. */
export const hasImages = ({ verb, oldRow, newRow }: RowEvent): boolean =>
  verb.startsWith(markers.before) ||
  ((oldRow !== undefined || !/UPDATE|DELETE/.test(verb)) &&
    (newRow !== undefined || !/UPDATE|INSERT/.test(verb)))

/** What a change is, by which images of its row it has. */
export function verbOf(before: unknown, after: unknown): Change['verb'] {
  if (before === undefined) return 'INSERT'
  return after === undefined ? 'DELETE' : 'UPDATE'
}
