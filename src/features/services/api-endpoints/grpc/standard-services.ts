/**
 * The standard services of a gRPC server: health checks and reflection.
 */
import type { HandlerContext } from '@connectrpc/connect'
import type { Timers } from '../../../../core/runtime/clock.ts'
import type { HttpExchange } from '../../../../core/runtime/http/exchange.ts'
import { untilAborted } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { type Notifier, notifier } from '../../../../core/runtime/notifier.ts'
import { problem } from '../../http/problem.ts'
import { type ConnectContext, describeFile, methodHandler } from '../connect-endpoint.ts'
import { Rejected } from '../exposed-procedure.ts'
import { type ProtoFile, protoDescriptor } from '../proto-file.ts'
import { healthDescriptor, reflectionDescriptor } from './descriptors.ts'
import type { HealthState } from './health-state.ts'
import { reflection } from './reflection.ts'

export interface StandardMethod {
  readonly path: string
  handle(exchange: HttpExchange, signal: AbortSignal): Promise<void>
}

const statuses = { serving: 1, notServing: 2, serviceUnknown: 3 }
/** How often `Watch` looks at the processes of its service, which are in memory. */
const watchEveryMs = 500

export function standardMethods(
  context: ConnectContext,
  files: readonly ProtoFile[],
  state: HealthState,
  timers: Timers,
): readonly StandardMethod[] {
  const { Code, ConnectError } = context.connect
  const describe = (json: string) => describeFile(context, json)
  const standard = [healthDescriptor(), ...['v1', 'v1alpha'].map(reflectionDescriptor)].map(
    describe,
  )
  const exposed = files.map((file) => describe(protoDescriptor(file, 'proto3')))
  const doors = files.flatMap(({ methods }) => methods.flatMap(({ procedure }) => procedure.doors))
  const wakeUps = new WeakMap<HttpExchange, Notifier>()

  async function statusOf(service: string): Promise<number> {
    const isServed = service === '' || (await state.isServed(service))
    if (isServed === undefined) return statuses.serviceUnknown
    return isServed && !state.isStopping ? statuses.serving : statuses.notServing
  }

  const implementations: Readonly<Record<string, unknown>> = {
    ServerReflectionInfo: reflection(context, [...exposed, ...standard]),
    async Check({ service }: { service: string }) {
      const status = await statusOf(service)
      if (status !== statuses.serviceUnknown) return { status }
      throw new ConnectError('No such service is exposed.', Code.NotFound)
    },
    async *Watch({ service }: { service: string }, { signal, values }: HandlerContext) {
      const exchange = values.get(context.exchangeKey) as HttpExchange
      exchange.keepOpen?.()
      for (let last: number | undefined; ;) {
        const isLast = state.isStopping
        const status = await statusOf(service)
        if (status !== last) yield { status }
        if (isLast) return
        last = status
        await wakeUps.get(exchange)?.wait({ timeoutMs: watchEveryMs, signal })
        signal.throwIfAborted()
      }
    },
  }

  const methods = standard.flatMap(({ services }) => services[0]?.methods ?? [])
  return methods.map((method) => {
    const { path, handle } = methodHandler(context, method, implementations[method.name], doors)
    if (method.methodKind === 'unary') return { path, handle }
    return {
      path,
      async handle(exchange, signal) {
        if (state.isStopping || state.changes.size >= state.callsMax) {
          throw new Rejected(problem(503, 'unavailable', 'not-applied'))
        }
        const stopped = new AbortController()
        const changed = notifier(timers)
        wakeUps.set(exchange, changed)
        exchange.onOver(
          state.changes.add(() => {
            changed.notify()
            if (state.isStopping) stopped.abort()
          }),
        )
        await handle(exchange, signal, bodyUntil(exchange, stopped.signal))
      },
    }
  })
}

/** Tools leave their reflection stream open, which must not delay a shutdown. */
async function* bodyUntil(exchange: HttpExchange, signal: AbortSignal): AsyncIterable<Uint8Array> {
  const chunks = exchange.body()[Symbol.asyncIterator]()
  try {
    while (!signal.aborted) {
      const { done, value } = await untilAborted(chunks.next(), signal)
      if (done) return
      yield value
    }
  } catch (error) {
    if (!signal.aborted) throw error
  }
}
