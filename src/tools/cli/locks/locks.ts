/**
 * `holdfast locks …`: holders, waiters and leaders, read from the store. Each function returns the exit code.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  escapedKeyPrefix,
  toKeyText,
  toStoredKey,
} from '../../../features/coordination/lock/key-path.ts'
import { createActionLog } from '../../console/work/action-log.ts'
import {
  type LockKind,
  type LockName,
  lockKinds,
  lockMatcher,
} from '../../console/work/locks/lease-names.ts'
import { readBusyLocks, readLockNames } from '../../console/work/locks/reader.ts'
import { createStoredLocks } from '../../console/work/locks/stored-locks.ts'
import type { Eviction, StoredHolder, StoredLock } from '../../console/work/locks/types.ts'
import { printErrorLine, printLine } from '../command-line/output.ts'
import { openNode, operatorName } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { joinFields } from '../work/format.ts'

interface Request extends StoreValues {
  readonly kind: LockKind | undefined
  readonly json: boolean
}

interface ListRequest extends Request {
  readonly text: string | undefined
  readonly all: boolean
  readonly limit: number
}

interface KeyRequest extends Request {
  readonly name: string
  readonly key: string | undefined
}

async function withNode(request: Request, run: (node: HoldfastNode) => Promise<number>) {
  const node = await openNode(request)
  return run(node).finally(() => node.stop())
}

function print({ json }: Request, value: object, ...lines: readonly string[]): void {
  for (const line of json ? [JSON.stringify(value)] : lines) printLine(line)
}

function warn(text: string, exitCode: number): number {
  printErrorLine(`holdfast: ${text}`)
  return exitCode
}

const notHeld = ({ name, key }: KeyRequest): string =>
  key === undefined
    ? `no election "${name}" has a leader; for a lock, add its KEY`
    : `the key "${key}" of "${name}" is not held`

export function list(request: ListRequest, name: string | undefined): Promise<number> {
  const { kind, text, all, limit } = request
  const hasText = lockMatcher(text && `*${text}*`)
  const isWanted = (lock: LockName): boolean =>
    (kind === undefined ? all || lock.kind !== 'internal' : lock.kind === kind) &&
    (name === undefined || lock.name === name) &&
    hasText(lock)
  return withNode(request, async (node) => {
    // A scan can return a name twice.
    const printed = new Set<string>()
    let after: string | undefined
    do {
      const { names, next } = await readLockNames(node, after)
      const wanted = new Set(names.filter(isWanted).map(({ lease }) => lease))
      const leases = [...wanted].filter((lease) => !printed.has(lease)).sort()
      while (leases.length > 0) {
        if (printed.size === limit) return warn('there are more; raise --limit, or filter them', 0)
        for (const lock of await readBusyLocks(node, leases.splice(0, limit - printed.size))) {
          printed.add(lock.lease)
          print(request, lock, formatSummary(lock))
        }
      }
      after = next
    } while (after !== undefined)
    return printed.size > 0
      ? 0
      : warn('there is none; for locks on another engine, add --leases', 0)
  })
}

/** Holdfast's own leases are found only with `--kind internal`. */
async function find(node: HoldfastNode, { kind, name, key }: KeyRequest): Promise<StoredLock[]> {
  requireText('NAME', name, 512)
  const prefix = escapedKeyPrefix(name)
  const path =
    key === undefined
      ? prefix.slice(0, -1)
      : prefix + toStoredKey(node.runtime, toKeyText(name, key))
  if (kind === 'internal') return readBusyLocks(node, [key === undefined ? name : path])
  const kinds = kind === undefined ? lockKinds.filter((each) => each !== 'internal') : [kind]
  return readBusyLocks(
    node,
    kinds.map((each) => `${each}/${path}`),
  )
}

export function show(request: KeyRequest): Promise<number> {
  return withNode(request, async (node) => {
    const locks = await find(node, request)
    for (const lock of locks) print(request, lock, ...formatDetail(lock))
    return locks.length > 0 ? 0 : warn(notHeld(request), 1)
  })
}

export function evict(request: KeyRequest & Omit<Eviction, 'lease'>): Promise<number> {
  return withNode(request, async (node) => {
    const found = await find(node, request)
    if (found.length > 1) {
      throw new InvalidArgumentError(
        `several kinds have this name and key; expected --kind with one of: ${found.map(({ kind }) => kind).join(', ')}`,
      )
    }
    const [lock] = found
    if (lock === undefined) return warn(notHeld(request), 1)
    const { token = lock.holders[0]?.token, reason } = request
    const locks = createStoredLocks(node, createActionLog(node))
    if (!(await locks.evict({ lease: lock.lease, token, reason }, operatorName())))
      return warn('that holder no longer has it; nothing was evicted', 1)
    const holders = lock.holders.map(({ holder }) => holder).join(', ')
    print(request, { ...lock, evicted: true }, `${formatName(lock)}  evicted from ${holders}`)
    return 0
  })
}

// Locks as lines for a terminal.

const formatSeconds = (label: string, ms: number | undefined): string =>
  ms === undefined ? '' : `${label} ${(ms / 1_000).toFixed(1)} s`

const formatName = ({ kind, name, key }: StoredLock): string => joinFields(kind, name, key)

const formatHolder = ({ holder, token, heldMs, remainingMs }: StoredHolder): string =>
  joinFields(
    holder,
    token && `token ${token}`,
    formatSeconds('held for', heldMs),
    formatSeconds('expires in', remainingMs),
  )

function formatSummary(lock: StoredLock): string {
  const { holders, waiters = [] } = lock
  return joinFields(
    formatName(lock),
    ...(holders.length === 1 ? holders.map(formatHolder) : [`${holders.length} holders`]),
    waiters.length > 0 ? `${waiters.length} waiting` : '',
  )
}

function formatDetail(lock: StoredLock): string[] {
  const [holds, waits] = lock.kind === 'election' ? ['leader', 'candidate'] : ['holder', 'waiter']
  const waiters = lock.waiters?.map(({ holder, waitedMs }) =>
    joinFields(waits, holder || '(unnamed)', formatSeconds('waiting for', waitedMs)),
  )
  const lines = [
    ...lock.holders.map((holder) => joinFields(holds, formatHolder(holder))),
    ...(waiters ?? [`this engine does not list ${waits}s`]),
  ]
  return [formatName(lock), ...lines.map((line) => `  ${line}`)]
}
