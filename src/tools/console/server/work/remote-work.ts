/**
 * Gives a console without a node access to stored work, by forwarding calls to a ready process of each service.
 */
import { HoldfastError, UnavailableError } from '../../../../core/errors/errors.ts'
import { type WorkCall, workCommand } from '../../publishing/work-command.ts'
import { workSources } from '../../work/sources.ts'
import type { StoredWork } from '../../work/stored-work.ts'
import type { WorkKind } from '../../work/types.ts'
import type { SendCommand } from '../commands.ts'
import type { ProcessView, ViewSource } from '../view.ts'
import { createMergedWork } from './merged-work.ts'
import type { Provider } from './store-directory.ts'

const timeoutMs = 30_000
const offersTtlMs = 5_000
const writeMethods: readonly WorkCall['method'][] = [
  'act',
  'submit',
  'record',
  'evict',
  'setRule',
  'unsetRule',
]

/** @returns a getter that resolves with `undefined` until a process offers the command. */
export function createRemoteWork(
  source: ViewSource,
  sendCommand: SendCommand,
): () => Promise<StoredWork | undefined> {
  const offering = new Set<string>()
  let readAtMs = 0
  let reading: Promise<void> | undefined

  async function readOffers(): Promise<void> {
    // The stream of views reports a failure; the known offers stay.
    const snapshots = await source.snapshots().catch(() => ({}))
    for (const [instance, { commands }] of Object.entries(snapshots))
      if (workCommand in Object(commands)) offering.add(instance)
  }

  const listReady = (): ProcessView[] =>
    source
      .processes()
      .filter(
        ({ instance, state, paused }) => offering.has(instance) && state === 'ready' && !paused,
      )
  const providers = new Map<string, Provider>()
  function getProvider(service: string): Provider {
    const instances = (): ProcessView[] =>
      listReady().filter((instance) => instance.service === service)
    const isReady = (): boolean => instances().length > 0
    const provider = providers.get(service) ?? {
      service,
      isReady,
      work: createProxy(instances, sendCommand),
    }
    providers.set(service, provider)
    return provider
  }
  const work = createMergedWork(() => {
    const services = new Set(listReady().map(({ service }) => service))
    // With no ready service, a placeholder makes each call fail as unavailable.
    return [...(services.size > 0 ? services : [''])].map(getProvider)
  })

  return async () => {
    if (Date.now() - readAtMs > offersTtlMs) {
      readAtMs = Date.now()
      reading = readOffers()
    }
    if (offering.size === 0) await reading
    return offering.size === 0 ? undefined : work
  }
}

function createProxy(
  listReady: () => readonly ProcessView[],
  sendCommand: SendCommand,
): StoredWork {
  async function call<Output>(method: WorkCall['method'], ...args: unknown[]): Promise<Output> {
    const request = {
      name: workCommand,
      input: { method, args },
      access: 'act',
      timeoutMs,
    } as const
    let failure: Error = new UnavailableError('no process that can read the store is ready')
    // A read is retried once, in case its process has just exited. Writes are never retried.
    for (const { instance } of listReady().slice(0, writeMethods.includes(method) ? 1 : 2)) {
      const result = await sendCommand(instance, request)
      if ('json' in result) return JSON.parse(result.json) ?? undefined
      const { code, outcome, message } = result.error
      failure = new HoldfastError(code, outcome, message)
    }
    throw failure
  }

  return {
    kinds: Object.keys(workSources) as WorkKind[],
    names: (kind) => call('names', kind),
    list: (kind, name, query) => call('list', kind, name, query),
    // JSON has no `undefined`.
    workers: (name) => (name === undefined ? call('workers') : call('workers', name)),
    history: (kind, query) => call('history', kind, query),
    find: (id) => call('find', id),
    show: (kind, name, id, revision) =>
      call('show', kind, name, id, ...(revision ? [revision] : [])),
    act: (request) => call('act', request),
    form: (request) => call('form', request),
    submit: (request) => call('submit', request),
    locks: {
      list: (query) => call('locks', query),
      show: (lease) => call('lock', lease),
      evict: (eviction) => call('evict', eviction),
    },
    rules: {
      list: () => call('rules'),
      history: () => call('ruleHistory'),
      set: (request) => call('setRule', request),
      unset: (request) => call('unsetRule', request),
    },
    log: {
      list: (page) => call('actions', page),
      // A command must work while the log cannot be reached. Its process has emitted `operatorActed`.
      begin: async (intent) => (result) => call<void>('record', intent, result).catch(() => {}),
    },
  }
}
