/**
 * One execution of a plan, and the queries that routing sends for its own use.
 */
import { textOf } from '../../../core/sql/join/runner.ts'
import type { ShardView } from '../map/router.ts'
import type { ReadScope, ShardAccess } from '../pool/types.ts'
import { firstFrom } from '../sql/list.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { render } from '../sql/syntax/render.ts'
import type { Edit, Span } from '../sql/syntax/tree.ts'
import type { Plan } from './plan.ts'

/** A statement with its values: all that routing decides by. */
export interface BoundStatement {
  readonly plan: Plan
  readonly request: SqlRequest
  /** What its views and functions may do to the tables that are not sharded. */
  readonly hiddenUse?: 'none' | 'read' | 'write'
  /** The statement as it was written, if the definitions that replace its views in `plan` serve only to find its keys. */
  readonly withViews?: {
    readonly plan: Plan
    readonly request: SqlRequest
    readonly obstacle: string
  }
}

export interface RoutedCall extends BoundStatement {
  readonly access: ShardAccess
  /** Routes another statement as a part of this one. It reads from primaries. */
  run(request: SqlRequest): Promise<SqlResult>
}

export type Parts = readonly (Span | string)[]
export type TextRow = readonly (string | null)[]

/** A query made of parts of the statement, with its WITH, and without the caller's row mode and type parsers. */
export function compose(
  { plan, request }: BoundStatement,
  parts: Parts,
  edits: readonly Edit[] = [],
): SqlRequest {
  const all = [plan.statement.tree.with ?? '', ' ', ...parts]
  return { ...render(plan.statement, request.values, edits, all), isPrepared: request.isPrepared }
}

export const separated = (lists: readonly Parts[], separator: string): Parts =>
  lists.flatMap((parts, at) => (at > 0 ? [separator, ...parts] : parts))

/** The same SQL in as few parts as possible. Only a span with a parameter must stay one. */
export function compacted({ statement: { text, parameters } }: Plan, parts: Parts): Parts {
  const result: (Span | string)[] = []
  let pieces: string[] = []
  for (const part of parts) {
    if (typeof part === 'string') pieces.push(part)
    else if (firstFrom(parameters, part.start) === firstFrom(parameters, part.end))
      pieces.push(text.slice(part.start, part.end))
    else {
      result.push(pieces.join(''), { start: part.start, end: part.end })
      pieces = []
    }
  }
  return [...result, pieces.join('')]
}

export const textRows = ({ client }: ShardAccess, result: SqlResult): TextRow[] =>
  client
    .rowsOf(result)
    .map((row) => Object.values(row as object).map((cell) => (cell === null ? null : textOf(cell))))

export function queryPrimaries(
  access: ShardAccess,
  scope: ReadScope,
  requestFor: (view: ShardView) => SqlRequest,
  read: ShardAccess['read'] = access.readPrimary,
): Promise<SqlResult> {
  return read(scope, async (targets) => {
    const requests = targets.map(({ view }) => requestFor(view))
    const sent = targets.map((target, at) =>
      target.use((connection) => access.client.send(connection, requests[at] as SqlRequest)),
    )
    return access.client.combine(await allEnded(sent))
  })
}

/** Unlike `Promise.all`, it leaves no statement running when it rejects. */
async function allEnded<Result>(promises: readonly Promise<Result>[]): Promise<Result[]> {
  await Promise.allSettled(promises)
  return Promise.all(promises)
}

/** Runs a write or locking read that can match no row, for its errors and the form of its result. It binds no key. */
export function runWithoutRows(access: ShardAccess, request: SqlRequest): Promise<SqlResult> {
  const [key] = access.keys
  return key ? access.writeOne(key, request) : queryPrimaries(access, 'any', () => request)
}
