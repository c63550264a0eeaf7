/**
 * Records which kinds of values a namespace encrypts, and on which engine. A rotation can then report that it was given the
 * wrong engines, or that it does not know a kind, instead of finding nothing.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { ClosedError } from '../../../core/errors/errors.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import type { NodePort, NodeStores, Port } from '../../../core/ports/driver.ts'
import type { Keyring } from '../../../core/primitives/encryption/keyring.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface Usage {
  readonly kind: string
  /** The name of the driver, for kinds that a port stores. */
  readonly engine: string
  /** The name of the queue, log or search index. */
  readonly name: string
}

/** What a rotation needs of the node besides its public interface. */
export interface EncryptionAccess {
  engineOf(port: NodePort): string | undefined
  /** The store without encryption. */
  rawPort<Name extends NodePort>(port: Name): Promise<NodeStores[Name]>
}

export interface NodeKeyring extends Keyring, EncryptionAccess {
  /** Records no usage, for a reader that must change nothing. */
  readonly untracked: Keyring
  recordUsage(kind: string, name?: string): void
}

export const usageSpace = 'encrypted-uses'
export const portOfKind: ReadonlyMap<string, Port> = new Map([
  ['queue', 'queues'],
  ['log', 'logs'],
  ['job', 'jobs'],
  ['search', 'search'],
])

export function parseUsageKey(key: string): Usage {
  const [kind = '', engine = '', ...name] = key.split('\n')
  return { kind, engine, name: name.join('\n') }
}

/** A rotation finds these kinds without a usage record, or can ignore them. `currentKeyId` encrypts with the empty kind. */
const untrackedKinds = ['record', 'reason', 'cache', 'peer', '']
/** At this size the cache is cleared, and usage is recorded again. */
const recordedMax = 10_000
const retryMs = 60_000

export function withUsageTracking(
  keys: Keyring,
  access: EncryptionAccess,
  { tasks, timers }: Pick<Runtime, 'tasks' | 'timers'>,
  observer: Observer,
): NodeKeyring {
  const recorded = new Set<string>()

  function recordUsage(kind = '', name?: string): void {
    const id = name === undefined ? kind : `${kind}\n${name}`
    if (recorded.has(id)) return
    if (recorded.size >= recordedMax) recorded.clear()
    recorded.add(id)
    // A usage record alone must not create the default file.
    if (access.engineOf('records') === undefined || untrackedKinds.includes(kind)) return
    const port = portOfKind.get(kind)
    const key = [kind.slice(0, 100), (port && access.engineOf(port)) ?? '', name ?? ''].join('\n')
    tasks.spawn('encryption-use', async () => {
      try {
        const records = await access.rawPort('records')
        await records.put({
          space: usageSpace,
          key,
          value: '1',
          expected: 'absent',
          evenIfFull: true,
        })
      } catch (error) {
        if (error instanceof ClosedError) return
        observer.event('taskFailed', {
          task: `noting the encryption of "${kind}"`,
          ...errorFields(error),
        })
        timers.schedule(retryMs, () => recorded.delete(id), { background: true })
      }
    })
  }

  return {
    ...keys,
    ...access,
    untracked: keys,
    recordUsage,
    encrypt(text, place) {
      recordUsage(place[0])
      return keys.encrypt(text, place)
    },
    decrypt(stored, place) {
      recordUsage(place[0])
      return keys.decrypt(stored, place)
    },
  }
}
