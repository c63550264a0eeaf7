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

/** What the scans have found of one kind of value. */
interface Tally {
  checked: number
  rewritten: number
  remaining: number
}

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
    const databases = opened.map(({ database }) => database)
    const current = keys.isOn ? `${encryptedPrefix}${keys.keyIds[0]}` : undefined
    const rotation = new Rotation({ node, keys, databases, current }, options)
    if (!options.check) await rotation.rewriteAll()
    // A scan of its own, because a rewrite can lose against the application's write of the same value.
    await rotation.countRemaining()
    return rotation.report()
  } finally {
    await Promise.all(opened.map((stores) => stores.close()))
  }
}

class Rotation {
  readonly #scan: Omit<Scan, 'unchecked'>
  readonly #options: ReencryptOptions
  /** By kind. */
  readonly #tallies = new Map<string, Tally>()
  /** By kind and reason, so that each pair is reported once. */
  readonly #unchecked = new Map<string, UncheckedKind>()
  /** It lists every older secret of the node, and also the missing ones that a value needs. */
  readonly #remainingByKeyId: Map<string, number>

  constructor(scan: Omit<Scan, 'unchecked'>, options: ReencryptOptions) {
    this.#scan = scan
    this.#options = options
    this.#remainingByKeyId = new Map(scan.keys.keyIds.slice(1).map((keyId) => [keyId, 0]))
  }

  async rewriteAll(): Promise<void> {
    const { keys } = this.#scan
    const batch: StoredValue[] = []
    // `countRemaining` reports what cannot be inspected.
    for await (const value of allValues({ ...this.#scan, unchecked() {} })) {
      this.#throwIfAborted()
      this.#tallyOf(value) // the report lists the kinds in the order of this scan
      if (!isOutdated(keys, value)) continue
      batch.push(value)
      if (batch.length === writesMax) await this.#rewriteBatch(batch.splice(0))
    }
    await this.#rewriteBatch(batch)
  }

  async countRemaining(): Promise<void> {
    const { ignore = [] } = this.#options
    const unchecked: Scan['unchecked'] = (kind, reason) => {
      if (!ignore.includes(kind)) this.#unchecked.set(`${kind} ${reason}`, { kind, reason })
    }
    for await (const value of allValues({ ...this.#scan, unchecked })) {
      this.#throwIfAborted()
      const tally = this.#tallyOf(value)
      tally.checked += 1
      if (!isOutdated(this.#scan.keys, value)) continue
      tally.remaining += 1
      const keyId = keyIdOf(value.stored ?? '')
      this.#remainingByKeyId.set(keyId, (this.#remainingByKeyId.get(keyId) ?? 0) + 1)
    }
  }

  report(): RotationReport {
    const secrets = [...this.#remainingByKeyId].map(([keyId, values]) => {
      const index = this.#scan.keys.keyIds.indexOf(keyId)
      return index === -1 ? { keyId, values } : { keyId, values, index }
    })
    const kinds = [...this.#tallies].map(([kind, tally]) => toRotatedKind(kind, tally))
    const unchecked = [...this.#unchecked.values()]
    return { oldSecrets: this.#needForOldSecrets(), secrets, kinds, unchecked }
  }

  #needForOldSecrets(): RotationReport['oldSecrets'] {
    if ([...this.#tallies.values()].some(({ remaining }) => remaining > 0)) return 'needed'
    return this.#unchecked.size > 0 ? 'unknown' : 'unused'
  }

  async #rewriteBatch(values: readonly StoredValue[]): Promise<void> {
    await Promise.all(
      values.map(async (value) => {
        const hasWritten = await rewrite(this.#scan.keys, value)
        if (hasWritten) this.#tallyOf(value).rewritten += 1
      }),
    )
  }

  #tallyOf({ place: [kind = ''] }: StoredValue): Tally {
    const tally = this.#tallies.get(kind) ?? { checked: 0, rewritten: 0, remaining: 0 }
    this.#tallies.set(kind, tally)
    return tally
  }

  #throwIfAborted(): void {
    const { signal } = this.#options
    if (signal?.aborted)
      throw new CancelledError('reencrypt() was aborted', { cause: signal.reason })
  }
}

function toRotatedKind(kind: string, tally: Tally): RotatedKind {
  const { about = kind, until } = kindOf(kind) ?? {}
  if (tally.remaining === 0 || until === undefined) return { kind, about, ...tally }
  return { kind, about, ...tally, until }
}

/** Whether the value is not in the form that the first secret would give it. */
function isOutdated(keys: NodeKeyring, { place: [kind], stored }: StoredValue): boolean {
  if (stored === undefined || keys.isCurrent(stored)) return false
  // The branch table is shared by all namespaces, and its `note` column also holds plain text that is not a result.
  if (kind === 'branch') {
    const hasOurSecret = keys.keyIds.includes(keyIdOf(stored))
    const isResult = isEncrypted(stored) || isJson(stored)
    return hasOurSecret && isResult
  }
  if (isEncrypted(stored)) return true
  // Engines write plain reasons of their own.
  if (kind === 'reason') return false
  const isEffectWithoutResult = kind === 'effect' && stored === 'null'
  return !isEffectWithoutResult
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
  const isPlain = keyIdOf(stored) === unencrypted
  // An encrypted body includes the headers, which a plain message stores separately.
  const isMessage = kind === 'queue' || kind === 'log'
  if (isMessage && (isPlain || !keys.isOn)) return false
  // A plain branch row may belong to another namespace.
  if (kind === 'branch' && isPlain && keys.isOn) return false
  const plain = tryDecrypt(keys, stored, place)
  if (plain === undefined) return false
  await replace(keys.encrypt(plain, place))
  return true
}
