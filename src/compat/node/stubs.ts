/**
 * The methods of 0.1 on a node that has not loaded their code. What returns synchronously returns a stand-in, whose
 * methods wait for the real object. Definitions are made when the code is loaded, and `node.start()` waits for them.
 */
import { ClosedError } from '../../errors.ts'
import type { HoldfastNode as CurrentNode, Part } from '../../ports/node.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { deferred, queueMethods } from '../dispatch.ts'
import type { BoundSaga } from '../restored/saga/bound-saga.ts'
import type { RpcClient } from '../services/rpc.ts'
import type { HoldfastNode, NodeMethods, Stores } from './types.ts'

export interface LoadedMethods extends Omit<NodeMethods, 'close'> {
  start(): Promise<void>
  stop(drainMs: number, spreadMs: number): Promise<void>
}

/** Adds the methods to the node itself, because features keep state by the identity of the node. */
export function withStubs(
  node: CurrentNode,
  load: () => Promise<LoadedMethods>,
  given?: LoadedMethods,
): HoldfastNode {
  let loaded = given
  let stores: Stores | undefined
  let spreadMs = 200
  let isClosing = false
  const definitions: Promise<unknown>[] = []
  const opened = openOnce(async () => {
    loaded = await load()
    return loaded
  })

  function part(): Part {
    const over = new AbortController()
    const stop: Part['stop'] = async ({ drainMs = 10_000 } = {}) => {
      await opened.settled()
      await loaded?.stop(drainMs, spreadMs)
      over.abort()
    }
    async function start(): Promise<void> {
      const methods = await opened()
      await Promise.all(definitions)
      await methods.start()
    }
    // No role: as in 0.1, a node with sagas does not keep the process alive.
    return { signal: over.signal, start, stop, [Symbol.asyncDispose]: () => stop() }
  }

  function open(): Promise<LoadedMethods> {
    if (loaded !== undefined) return Promise.resolve(loaded)
    node.part('methods', 'of 0.1', {}, part)
    return opened()
  }

  function define<Made>(made: Promise<Made>): () => Promise<Made> {
    // A failure is thrown by `start()` and by each call on the stand-in.
    made.catch(() => {})
    definitions.push(made)
    return () => made
  }

  function sagaOf<Input, Results>(
    later: Promise<BoundSaga<Input, Results>>,
  ): BoundSaga<Input, Results> {
    return {
      ...deferred(define(later), ['run', 'begin', 'wait', 'result']),
      step: (name, options) => sagaOf(later.then((saga) => saga.step(name, options))),
    }
  }

  const later = <Made>(make: (methods: LoadedMethods) => Made): (() => Promise<Made>) =>
    openOnce(async () => make(await open()))

  function requireOpen(): void {
    if (isClosing || node.signal.aborted) throw new ClosedError('the node was closed')
  }

  if (given !== undefined) node.part('methods', 'of 0.1', {}, part)
  const { start } = node
  const methods: NodeMethods & Pick<CurrentNode, 'start'> = {
    async start() {
      await start()
      // A part starts once, but a further `start()` of 0.1 picked up what was defined since.
      if (!isClosing) await loaded?.start()
    },
    ...deferred(open, ['lock', 'tryLock', 'withLock', 'inspectSaga', 'database']),
    get stores() {
      stores ??=
        loaded?.stores ??
        storesOf(
          async () => (await open()).stores,
          () => loaded?.stores,
        )
      return stores
    },
    get address() {
      return loaded?.address
    },
    queue(name, options) {
      requireOpen()
      return (
        loaded?.queue(name, options) ?? {
          name,
          ...deferred(
            later((all) => all.queue(name, options)),
            queueMethods,
          ),
        }
      )
    },
    saga(name, options) {
      requireOpen()
      return loaded?.saga(name, options) ?? sagaOf(open().then((all) => all.saga(name, options)))
    },
    idempotency: (options) =>
      loaded?.idempotency(options) ??
      deferred(
        later((all) => all.idempotency(options)),
        ['run'],
      ),
    serve(service, handlers) {
      if (loaded !== undefined) loaded.serve(service, handlers)
      else define(open().then((all) => all.serve(service, handlers)))
    },
    client(service, options) {
      if (loaded !== undefined) return loaded.client(service, options)
      const client = later((all) => all.client(service, options))
      const close = async (): Promise<void> => (await client()).close()
      const calls = deferred(client, Object.keys(service.procedures))
      const ends = { close: () => void close().catch(() => {}), [Symbol.asyncDispose]: close }
      return { ...calls, ...ends } as RpcClient<typeof service.procedures>
    },
    close(options = {}) {
      if (!isClosing) spreadMs = options.spreadMs ?? spreadMs
      isClosing = true
      return node.stop({ drainMs: options.drainMs ?? 10_000 })
    },
  }
  return Object.defineProperties(node, Object.getOwnPropertyDescriptors(methods)) as HoldfastNode
}

/** Until the stores are open, capabilities are unknown but for what a lock needs to start. */
function storesOf(open: () => Promise<Stores>, now: () => Stores | undefined): Stores {
  function standIn(port: Exclude<keyof Stores, 'close'>, names: string, more: object = {}): never {
    const store = async () => (await open())[port] as unknown as Record<string, unknown>
    const watch = (...values: unknown[]): (() => void) => {
      const watching = store().then((real) =>
        (real.watch as (...all: unknown[]) => () => void)(...values),
      )
      // A watch is a hint, and the calls beside it report why the store did not open.
      watching.catch(() => {})
      return () =>
        void watching.then(
          (stop) => stop(),
          () => {},
        )
    }
    return {
      get capabilities() {
        return (
          now()?.[port].capabilities ?? { ttlMinMs: 10, sessionTtlMinMs: 500, fairness: 'fifo' }
        )
      },
      ...deferred(store, names.split(' ')),
      watch,
      ...more,
    } as never
  }
  return {
    leases: standIn('leases', 'acquire renew release withdraw list evict'),
    records: standIn('records', 'get put putAll delete due list increment'),
    work: standIn('work', 'declare publish claim settle extend stats deadLetters redrive'),
    registry: standIn('registry', 'openSession register deregister list', {
      async *watch(...values: Parameters<Stores['registry']['watch']>) {
        yield* (await open()).registry.watch(...values)
      },
    }),
    close: async () => (await open()).close(),
  }
}
