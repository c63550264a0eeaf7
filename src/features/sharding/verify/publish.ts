/**
 * The console's commands for `check()` and `verify()`. A verification runs in the background, and its process keeps the result.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import type { SchemaFinding } from '../check/finding.ts'
import type { ShardSet } from '../map/shard-map.ts'
import type { DataFinding, Verification } from './finding.ts'

interface Inspections {
  check(): Promise<readonly SchemaFinding[]>
  verify(): Promise<readonly DataFinding[]>
}

/** Viewers share a check of this age, because it reads the catalog of every database. */
const checkFreshMs = 10_000

export function publishFindings(
  { name, node }: ShardSet,
  shards: Inspections,
  signal: AbortSignal,
): void {
  const { observer, runtime } = node
  let latest:
    | { readonly findings: Promise<readonly SchemaFinding[]>; expiresAtMs: number }
    | undefined
  let verification: Verification | undefined

  function listSchemaFindings(): Promise<readonly SchemaFinding[]> {
    if (latest && runtime.clock.monotonicMs() < latest.expiresAtMs) return latest.findings
    // A check that outlasts its request serves the next one.
    const findings = shards.check().finally(() => {
      current.expiresAtMs = runtime.clock.monotonicMs() + checkFreshMs
    })
    const current = { findings, expiresAtMs: Number.POSITIVE_INFINITY }
    latest = current
    return findings
  }

  function beginVerification(): void {
    if (verification !== undefined && verification.endedAtMs === undefined) return
    const startedAtMs = runtime.clock.wallMs()
    verification = { startedAtMs }
    runtime.tasks.spawn('verify-shards', async () => {
      const result = await shards.verify().then(
        (findings) => ({ findings }),
        (error: unknown) => ({ error: errorText(error) }),
      )
      verification = { startedAtMs, endedAtMs: runtime.clock.wallMs(), ...result }
    })
  }

  /** The examples are values of the user's rows, which only operators may see. */
  function statusForViewer(): Verification | undefined {
    if (verification?.findings === undefined) return verification
    const findings = verification.findings.map(
      ({ kind, table, databases, count, problem, remedy }) => ({
        kind,
        table,
        databases,
        count,
        problem,
        remedy,
        examples: [],
      }),
    )
    return { ...verification, findings }
  }

  for (const unpublish of [
    observer.command(`shards/${name}/check/list`, { access: 'view' }, listSchemaFindings),
    observer.command(`shards/${name}/verify`, { access: 'act' }, beginVerification),
    observer.command(`shards/${name}/verify/status`, { access: 'view' }, statusForViewer),
    observer.command(`shards/${name}/verify/read`, { access: 'act' }, () => verification),
  ])
    signal.addEventListener('abort', unpublish)
}
