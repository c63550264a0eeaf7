/**
 * Reads all sharded and broadcast rows, and reports what one database could not hold. It changes nothing, and it throws if it
 * cannot read something, so an empty result covers all data.
 */
import { ConfigurationError, StoreBusyError } from '../../../core/errors/errors.ts'
import { requireOptions } from '../../../core/options/arguments.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { type BroadcastState, readState } from '../broadcast/state.ts'
import { findColumns } from '../database/catalog.ts'
import { findHoldings, type Holdings, isHeld, notAShardError } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { findMap, getShard, type ShardMap, type ShardSet } from '../map/shard-map.ts'
import { bucketFinder } from '../map/split-ranges.ts'
import { abortable } from '../reads/abortable.ts'
import { compareCopies } from './copies.ts'
import { findDuplicates } from './duplicates.ts'
import type { DataFinding } from './finding.ts'
import { findMisplaced, type Layout } from './placement.ts'
import { openSource, read, type Scan, type Source } from './scan.ts'

interface Ownership {
  readonly map: ShardMap
  /** Of the databases that have buckets. */
  readonly holdings: ReadonlyMap<string, Holdings>
}

const busyError = ({ set }: Scan, reason: string): Error =>
  new StoreBusyError(
    `the shards "${set.name}" cannot be verified, because ${reason}; try again when the resharding has ended`,
  )

/** @throws {StoreBusyError} rows can be in two databases. */
async function readOwnership(scan: Scan): Promise<Ownership> {
  const { set, signal } = scan
  const map = (await abortable(set, signal, () => findMap(set)))?.map
  if (map === undefined)
    throw new ConfigurationError(`the map of the shards "${set.name}" is gone; restart the process`)
  if (map.resharding !== undefined) throw busyError(scan, 'rows are being moved')
  const holdings = new Map<string, Holdings>()
  for (const name of new Set([...set.shards.keys(), ...map.owners])) {
    const shard = getShard(set, name)
    const isOwner = map.owners.includes(name)
    const found = await findHoldings({
      ...shard,
      run: (statement) => shard.run(statement, signal),
    }).catch((error: unknown) => {
      // A database that was added need not be a shard yet.
      if (isOwner || !(error instanceof ConfigurationError)) throw error
    })
    if (found?.isMoving) throw busyError(scan, `"${name}" has copies of rows that are being moved`)
    if (!isOwner) continue
    if (!found) throw notAShardError(shard)
    holdings.set(name, found)
  }
  return { map, holdings }
}

async function requireUnmoved(scan: Scan, before: Ownership): Promise<void> {
  const versions = ({ holdings }: Ownership) =>
    String([...holdings].map(([name, { version }]) => [name, version]))
  if (versions(await readOwnership(scan)) !== versions(before))
    throw busyError(scan, 'rows were moved meanwhile')
}

/** A database without buckets need not have the tables. */
async function existingTables(
  scan: Scan,
  shard: Shard,
  names: readonly string[],
): Promise<string[]> {
  const tables: string[] = []
  for (const name of names)
    if ((await read(scan, shard, findColumns(shard, name))).length > 0) tables.push(name)
  return tables
}

async function openSources(scan: Scan, { holdings }: Ownership): Promise<Source[]> {
  const { set } = scan
  const all = [...set.tables.keys(), ...set.broadcast]
  const sources: Source[] = []
  for (const [name, own] of set.shards) {
    const shard = set.moverShards?.get(name) ?? own
    const tables = holdings.has(name) ? all : await existingTables(scan, shard, all)
    if (tables.length > 0) sources.push(await openSource(scan, shard, tables))
  }
  return sources
}

async function findUnequalCopies(
  scan: Scan,
  sources: readonly Source[],
  holders: readonly Source[],
): Promise<DataFinding[]> {
  const { set } = scan
  if (set.broadcast.length === 0) return []
  let newest: BroadcastState | undefined
  for (const { shard } of holders) {
    const state = await read(scan, shard, readState(shard))
    if (state && state.version > (newest?.version ?? -1)) newest = state
  }
  const members = sources.filter(
    (one) => holders.includes(one) || newest?.members.includes(one.shard.name),
  )
  const source = members.find(({ shard }) => shard.name === newest?.source) ?? members[0]
  const findings: DataFinding[] = []
  for (const table of set.broadcast)
    for (const copy of members)
      if (source && copy !== source)
        findings.push(...(await compareCopies(scan, source, copy, table)))
  return findings
}

async function verifyData(
  { set, kinds, tableKinds }: Router,
  signal: AbortSignal,
): Promise<DataFinding[]> {
  const scan = { set, signal }
  const ownership = await readOwnership(scan)
  const { map, holdings } = ownership
  const layout: Layout = {
    kinds,
    tableKinds,
    bucketOf: bucketFinder(set.placement, map.splits),
    holderOf: (bucket) => [...holdings].find(([, { buckets }]) => isHeld(buckets.get(bucket)))?.[0],
  }
  const sources = await openSources(scan, ownership)
  const holders = sources.filter(({ shard }) => holdings.has(shard.name))
  const findings = await findUnequalCopies(scan, sources, holders)
  for (const table of set.logicalTables.keys()) {
    for (const source of sources)
      findings.push(...(await findMisplaced(scan, layout, source, table)))
    findings.push(...(await findDuplicates(scan, holders, table)))
    await requireUnmoved(scan, ownership)
  }
  return findings
}

/** @param stopping ends a verification at once, because it can take hours and has nothing to complete. */
export function verifyMethod(
  set: ShardSet,
  open: () => Promise<Router>,
  call: RunningCalls['run'],
  stopping: AbortSignal,
): (options?: Waiting) => Promise<readonly DataFinding[]> {
  return async (options) => {
    requireOptions('options', options)
    checkSignalOption(set.node, `a call of the shards "${set.name}"`, options)
    const signal = options?.signal ? anySignal([stopping, options.signal]) : stopping
    return call(async () => verifyData(await abortable(set, signal, open), signal))
  }
}
