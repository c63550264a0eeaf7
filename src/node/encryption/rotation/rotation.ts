/**
 * Key rotation: rewrites the values of older secrets, and then counts what still needs one.
 */
import { CancelledError } from '../../../core/errors/errors.ts'
import { encryptedPrefix, isEncrypted } from '../../../core/ports/data/encryption.ts'
import type { StoredValue } from '../../../core/ports/data/stored-values.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { keyIdOf, unencrypted } from '../../../core/primitives/encryption/keyring.ts'
import { kindOf } from './kinds.ts'
import { allValues, type Scan, type UncheckedKind } from './sources.ts'
import { tryDecrypt } from './try-decrypt.ts'
import type { ReencryptOptions, RotatedKind, RotationReport } from './types.ts'
import type { NodeKeyring } from './usage.ts'

/** Writes in flight. Each is one statement, and a pool has few connections. */
const writesMax = 4

export async function rotate(
  node: HoldfastNode,
  keys: NodeKeyring,
  options: ReencryptOptions,
): Promise<RotationReport> {
  const { runtime, namespace, observer } = node
  const opened: { readonly database: DatabaseStore; close(): Promise<void> }[] = []
  try {
    for (const driver of options.databases ?? []) {
      opened.push(await driver.open({ runtime, namespace, observer, ports: ['database'] }))
    }
    return await rotateIn(
      { node, keys, databases: opened.map(({ database }) => database) },
      options,
    )
  } finally {
    await Promise.all(opened.map((stores) => stores.close()))
  }
}

async function rotateIn(
  scan: Pick<Scan, 'node' | 'keys' | 'databases'>,
  { check, ignore = [], signal }: ReencryptOptions,
): Promise<RotationReport> {
  const { keys } = scan
  const current = keys.isOn ? `${encryptedPrefix}${keys.keyIds[0]}` : undefined
  const tallies = new Map<string, { checked: number; rewritten: number; remaining: number }>()
  const unchecked = new Map<string, UncheckedKind>()
  const byKey = new Map(keys.keyIds.slice(1).map((keyId) => [keyId, 0]))

  function getTally({ place: [kind = ''] }: StoredValue) {
    if (signal?.aborted)
      throw new CancelledError('reencrypt() was aborted', { cause: signal.reason })
    const tally = tallies.get(kind) ?? { checked: 0, rewritten: 0, remaining: 0 }
    tallies.set(kind, tally)
    return tally
  }

  if (!check) {
    const writes: (() => Promise<unknown>)[] = []
    const flush = () => Promise.all(writes.splice(0).map((write) => write()))
    for await (const value of allValues({ ...scan, current, unchecked() {} })) {
      const tally = getTally(value)
      const write = async () => {
        if (await rewrite(keys, value)) tally.rewritten += 1
      }
      if (isOutdated(keys, value) && writes.push(write) === writesMax) await flush()
    }
    await flush()
  }

  const recordUnchecked: Scan['unchecked'] = (kind, reason) => {
    if (!ignore.includes(kind)) unchecked.set(`${kind} ${reason}`, { kind, reason })
  }
  for await (const value of allValues({ ...scan, current, unchecked: recordUnchecked })) {
    const tally = getTally(value)
    tally.checked += 1
    if (!isOutdated(keys, value)) continue
    const keyId = keyIdOf(value.stored ?? '')
    tally.remaining += 1
    byKey.set(keyId, (byKey.get(keyId) ?? 0) + 1)
  }

  const rotatedKinds = [...tallies].map(([kind, tally]): RotatedKind => {
    const { about = kind, until } = kindOf(kind) ?? {}
    return { kind, about, ...tally, ...(tally.remaining > 0 && until !== undefined && { until }) }
  })
  const isNeeded = rotatedKinds.some(({ remaining }) => remaining > 0)
  return {
    oldSecrets: isNeeded ? 'needed' : unchecked.size > 0 ? 'unknown' : 'unused',
    secrets: [...byKey].map(([keyId, values]) => {
      const index = keys.keyIds.indexOf(keyId)
      return { keyId, values, ...(index >= 0 && { index }) }
    }),
    kinds: rotatedKinds,
    unchecked: [...unchecked.values()],
  }
}

function isOutdated(keys: NodeKeyring, { place: [kind], stored }: StoredValue): boolean {
  if (stored === undefined || keys.isCurrent(stored)) return false
  // The branch table is shared by all namespaces, and its `note` column also holds plain text that is not a result.
  if (kind === 'branch')
    return keys.keyIds.includes(keyIdOf(stored)) && (isEncrypted(stored) || isJson(stored))
  if (isEncrypted(stored)) return true
  // Engines write plain reasons of their own, and a participant without a result stores this word.
  return kind !== 'reason' && !(kind === 'effect' && stored === 'null')
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

/** @returns whether it wrote. The second scan counts the values that remain. */
async function rewrite(
  keys: NodeKeyring,
  { place, stored = '', replace }: StoredValue,
): Promise<boolean> {
  const [kind = ''] = place
  if (replace === undefined || kindOf(kind)?.rotation !== 'rewritten') return false
  // An encrypted body includes the headers, which a plain message stores separately. A plain branch row may belong to another
  // namespace.
  const involvesPlaintext = keyIdOf(stored) === unencrypted || !keys.isOn
  if (involvesPlaintext && (kind === 'queue' || kind === 'log' || (kind === 'branch' && keys.isOn)))
    return false
  const plain = tryDecrypt(keys, stored, place)
  if (plain === undefined) return false
  await replace(keys.encrypt(plain, place))
  return true
}
