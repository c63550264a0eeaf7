/**
 * The rules for stored code and foreign keys. The code of a sharded table runs in the database of its row, so it may use only the
 * rows of that key, and read broadcast tables.
 */
import type { Code } from './catalog/objects.ts'
import { judgeLocality, type LocalityContext, locality } from './code/locality.ts'
import type { Reach, SchemaGraph, TableUse, Target } from './code/walk.ts'
import { findingId, logicalObjectName, type PlacedTable, type SchemaFinding } from './finding.ts'

type Flag = (
  kind: SchemaFinding['kind'],
  target: string,
  effect: string,
  remedy: string,
  severity?: SchemaFinding['severity'],
) => void

const isSharded = ({ placed }: Target): boolean => placed !== undefined && placed.key.length > 0
const isBroadcast = ({ placed }: Target): boolean => placed?.key.length === 0
const isWrite = ({ source }: TableUse): boolean => source.action !== 'read'
const nameOf = ({ placed, label }: Target): string => placed?.logical ?? label

const ifReviewed = 'or list this finding in accept if it'
const skipForMover = 'put its body inside IF @holdfast_resharding IS NULL THEN … END IF'

function reporter(findings: SchemaFinding[], code: Code, owner: Target): Flag {
  const table = nameOf(owner)
  const name = owner.placed ? logicalObjectName(owner.placed, code.name) : code.name
  const subjects: Partial<Record<Code['kind'], string>> = {
    default: `the default of ${table}.${name}`,
    domain: `the domain of ${table}.${name}`,
    view: `the materialized view ${table}`,
  }
  const subject = subjects[code.kind] ?? `the ${code.kind} ${name} on ${table}`
  return (kind, target, effect, remedy, severity = 'error') => {
    const id = findingId(kind, `${table}.${name}`, ...(target === '' ? [] : [target]))
    findings.push({ id, kind, severity, table, problem: `${subject} ${effect}`, remedy })
  }
}

function reportOpaqueCode(flag: Flag, start: Code, { bodies, unknown }: Reach): void {
  const reviewed = `${ifReviewed} uses only rows of its own key`
  const grant = (name: string, privilege: string): void =>
    flag(
      'unreadable-code',
      name,
      `runs ${name}, which this account cannot read`,
      `grant ${privilege}, ${reviewed}`,
    )
  const forRoutines = 'SHOW_ROUTINE (on MariaDB, SELECT on mysql.proc)'
  const privileges: Partial<Record<Code['kind'], string>> = {
    function: forRoutines,
    view: 'SHOW VIEW',
  }
  for (const name of unknown) grant(name, forRoutines)
  for (const [code, { isDynamic, words }] of bodies) {
    const { name, kind, language } = code
    const target = code === start ? '' : name
    const where = target && ` in ${target}`
    if (code.body === null) grant(name, privileges[kind] ?? 'TRIGGER')
    if (language) {
      const effect = `runs ${name}, whose language ${language} cannot be checked`
      flag('unreadable-code', name, effect, `write it in SQL or PL/pgSQL, ${reviewed}`)
    }
    if (isDynamic) {
      const effect = `runs dynamic SQL or DDL${where}, which can use any table`
      flag('dynamic-sql', target, effect, `write its statements out, ${reviewed}`)
    }
    if (words.has('pg_notify') || words.has('notify')) {
      const effect = `sends a notification${where}, which reaches only listeners of the row's database`
      flag('notification', target, effect, 'listen in every database', 'warning')
    }
  }
}

function reportUnshardedTables(flag: Flag, { tables }: Reach): void {
  for (const use of tables) {
    // The triggers of a full-text index run for moved rows, so it follows them.
    if (use.placed || use.relation?.kind === 'virtual table') continue
    flag(
      'unsharded-table',
      use.label,
      `${isWrite(use) ? 'writes' : 'reads'} ${use.label}, which is neither sharded nor broadcast, so each database would use its own`,
      isWrite(use)
        ? `add ${use.label} to tables with the same shard key, or write it from the application`
        : `add ${use.label} to broadcast, or to tables with the same shard key`,
    )
  }
}

function reportOtherKeys(flag: Flag, context: LocalityContext, { tables }: Reach): void {
  for (const statement of new Set(tables.map((use) => use.statement))) {
    const uses = tables.filter((use) => use.statement === statement)
    const levels = judgeLocality(context, uses)
    for (const [at, use] of uses.entries()) {
      const name = nameOf(use)
      if (isBroadcast(use) && isWrite(use)) {
        const effect = `writes the broadcast table ${name}, and would change only one of its copies`
        flag('broadcast-write', name, effect, `write ${name} from the application, or shard it`)
      }
      if (!isSharded(use) || levels[at] === locality.proven) continue
      const isLikely = levels[at] === locality.likely
      flag(
        'cross-key',
        name,
        `${isLikely ? 'may use' : 'uses'} rows of ${name} with another shard key, which can be in another database`,
        `make ${name}.${use.placed?.key} equal to the row's ${context.owner.key} in that statement, or run it from the application`,
        isLikely ? 'warning' : 'error',
      )
    }
  }
}

/** The code of a broadcast table runs in every database, where it may write the sharded rows of that database. */
function reportPartialReads(flag: Flag, { tables }: Reach): void {
  for (const use of tables.filter(isSharded)) {
    const written = tables.filter((one) => one.statement === use.statement && isWrite(one))
    if (written.some(isSharded)) continue
    flag(
      'cross-key',
      nameOf(use),
      `reads ${nameOf(use)}, and would see only the rows of one database`,
      `compute the value in the application, ${ifReviewed} is meant for each database`,
      written.length > 0 ? 'error' : 'warning',
    )
  }
}

/** A session of MySQL cannot skip triggers. The mover repairs what they do to sharded tables, and nothing else. */
function reportEffectsOnMove(flag: Flag, code: Code, { bodies, tables }: Reach): void {
  const all = [...bodies.values()]
  if (code.event === undefined || code.event === 'UPDATE') return
  if (bodies.get(code)?.words.has('@holdfast_resharding')) return
  const refuse = (effect: string, remedy = skipForMover): void =>
    flag('trigger-on-move', '', effect, remedy)
  const assigned = [...(bodies.get(code)?.assigned ?? [])].join(', ')
  const changed = tables.find((use) => !isSharded(use) && use.source.action === 'change')
  if (code.body === null) refuse('cannot be read without the privilege TRIGGER', 'grant it')
  else if (code.event === 'DELETE' && all.some(({ words }) => words.has('signal')))
    refuse('can forbid the deletion of moved rows')
  else if (all.some(({ procedures }) => procedures.length > 0))
    refuse('would call a procedure for moved rows')
  else if (changed) refuse(`would change ${nameOf(changed)}, which is not sharded, for moved rows`)
  else if (assigned !== '') {
    const effect = `sets ${assigned} again for moved rows, and a resharding is rolled back if that changes a value`
    flag('trigger-on-move', '', effect, `${skipForMover}, ${ifReviewed} never does`, 'warning')
  }
}

/** The code of any other table runs in one database. @returns the tables for which that is not enough. */
export const spreadTablesOf = ({ tables }: Reach): string[] =>
  tables.filter((use) => isSharded(use) || (isBroadcast(use) && isWrite(use))).map(nameOf)

export function codeFindings(
  graph: SchemaGraph,
  primaryKeyOf: (table: PlacedTable) => readonly string[],
): SchemaFinding[] {
  const findings: SchemaFinding[] = []
  for (const [code, owner] of graph.attached) {
    const flag = reporter(findings, code, owner)
    const reach = graph.reach(code)
    if (owner.placed === undefined) {
      for (const name of spreadTablesOf(reach)) {
        const effect = `uses ${name}, and would run in only one database`
        const remedy = `run its statements from the application, or shard ${owner.label} by the same key`
        flag('unsharded-code', name, effect, remedy, code.kind === 'view' ? 'warning' : 'error')
      }
      continue
    }
    reportOpaqueCode(flag, code, reach)
    reportUnshardedTables(flag, reach)
    if (isSharded(owner)) {
      const isExpression = code.kind === 'policy'
      reportOtherKeys(flag, { graph, owner: owner.placed, isExpression, primaryKeyOf }, reach)
      reportEffectsOnMove(flag, code, reach)
    } else reportPartialReads(flag, reach)
  }
  return findings
}

/** Those between sharded tables are allowed, because a resharding checks that they link only rows of one key. */
export function foreignKeyFindings({ objects, resolve }: SchemaGraph): SchemaFinding[] {
  return objects.references.flatMap((reference): SchemaFinding[] => {
    const child = resolve(reference.child)
    const parent = resolve(reference.parent)
    const table = nameOf(child)
    const other = nameOf(parent)
    const kind = 'foreign-key'
    const id = findingId(kind, `${table}.${reference.columns}`, other)
    if (isSharded(parent) && !isSharded(child)) {
      const problem = `${table} has a foreign key to ${other} and would stay behind`
      const remedy = `add ${table} to tables, or drop the foreign key`
      return [{ id, kind, severity: 'error', table, problem, remedy }]
    }
    if (child.placed === undefined || parent.placed !== undefined) return []
    const problem = `${table} has a foreign key to ${other}, whose rows every database needs, and the pool refuses to write it`
    const remedy = `add ${other} to broadcast, or drop the foreign key`
    return [{ id, kind, severity: 'warning', table, problem, remedy }]
  })
}
