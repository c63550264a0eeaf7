/**
 * Tracks the calls that user code makes on the features of a test node, so that virtual time moves while the test awaits one.
 */
import type { Pacer, Wait } from './pacer.ts'
import type { Scope, Scopes } from './scopes.ts'

export interface CallContext {
  readonly scopes: Scopes
  readonly pacer: Pacer
  isAlive(): boolean
  /** Whether the test's calls to this process still settle. */
  isConnected(): boolean
  /** Runs user code that a call was given, such as the work under a lock. */
  handle(name: string, work: () => unknown): unknown
  /** A handler's call has stored something, and the handler is about to continue. */
  onStored(handler: string, call: string): void
}

type Method = (...values: unknown[]) => unknown

/** Methods that wait for something other than the store. */
const waitingMethods =
  /^(run|ask|wait|result|acquire|with|take|next|call|enter|arrive|flush|stop|close)/
/** Methods of jobs and workflows that return an async iterable which waits. */
const streamingMethods = /^(watch|watchAll|stream)$/
const storingMethods = /^(send|sendAll|begin|beginAll|signal|signalOrBegin)$/
/** Features whose writes are part of the caller's transaction. */
const transactional = /^(outbox|inbox)/
/** `start` imports modules, which can take long under a test runner on a loaded machine. */
const startGraceMs = 30_000
const never = new Promise<never>(() => {})

export const isThenable = (value: unknown): value is PromiseLike<unknown> =>
  typeof (value as { then?: unknown } | null | undefined)?.then === 'function'

/** A promise that reports when it is awaited. This works because `await` calls a subclass's `then`. */
class WatchedPromise<Value> extends Promise<Value> {
  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }
  awaited: (() => void) | undefined

  // biome-ignore lint/suspicious/noThenProperty: it is a promise
  override then<Next = Value, Caught = never>(
    fulfilled?: ((value: Value) => Next | PromiseLike<Next>) | null,
    rejected?: ((reason: unknown) => Caught | PromiseLike<Caught>) | null,
  ): Promise<Next | Caught> {
    this.awaited?.()
    return super.then(fulfilled, rejected)
  }
}

/** Settles as `work` does, unless the process is disconnected by then. Virtual time moves from when it is awaited. */
export function pace<Value>(
  { pacer, isConnected }: CallContext,
  wait: Omit<Wait, 'fail'>,
  work: PromiseLike<Value>,
): Promise<Value> {
  let fail: Wait['fail'] = () => {}
  let endWait = (): void => {}
  const watched = new WatchedPromise<Value>((resolve, reject) => {
    const settleWith =
      <Arg>(settle: (arg: Arg) => void) =>
      (input: Arg): void => {
        watched.awaited = undefined
        endWait()
        pacer.noteActivity()
        if (isConnected()) settle(input)
      }
    fail = settleWith(reject)
    Promise.resolve(work).then(settleWith(resolve), fail)
  })
  watched.awaited = () => {
    watched.awaited = undefined
    if (isConnected()) endWait = pacer.await({ ...wait, fail })
  }
  return watched
}

/** Replaces the methods of `part` in place, because features refer to each other by identity. */
export function trackCalls(context: CallContext, subject: string, part: object): void {
  const methods = part as Record<string, Method>
  for (const [name, { value, writable }] of Object.entries(
    Object.getOwnPropertyDescriptors(part),
  )) {
    if (typeof value !== 'function' || !writable || name === 'start') continue
    const isWatch = streamingMethods.test(name) && 'begin' in part
    methods[name] = function (this: unknown, ...values) {
      const result = trackCall(context, subject, name, values, (args) => value.apply(this, args))
      return isWatch
        ? trackWatch(
            context,
            `a ${name === 'stream' ? name : 'watch'} of ${subject}`,
            result as AsyncIterable<unknown>,
          )
        : result
    }
  }
}

function trackWatch(
  context: CallContext,
  subject: string,
  updates: AsyncIterable<unknown>,
): AsyncIterable<unknown> {
  return {
    [Symbol.asyncIterator]() {
      const iterator = updates[Symbol.asyncIterator]()
      return {
        next: () =>
          trackCall(context, subject, 'next', [], () => iterator.next()) as Promise<
            IteratorResult<unknown>
          >,
        return: async (value) => (await iterator.return?.(value)) ?? { done: true, value },
      }
    },
  }
}

/**
 * What a call means for virtual time depends on its caller. The node's own calls are not tracked. A call of the test lets time
 * move once it is awaited. A call of a handler tells the pacer that this handler is not busy with real work.
 */
export function trackCall(
  context: CallContext,
  subject: string,
  method: string,
  values: readonly unknown[],
  call: (values: readonly unknown[]) => unknown,
): unknown {
  const { scopes, pacer } = context
  const caller: Scope = scopes.current()
  if (caller.kind === 'node' || caller.kind === 'call') return call(values)
  const what = `${method}() of ${subject}`
  const isShort = !waitingMethods.test(method)
  const args = values.map((value) =>
    isShort || typeof value !== 'function'
      ? value
      : (...inner: unknown[]) => context.handle(`the callback of ${what}`, () => value(...inner)),
  )
  const result = scopes.run({ kind: 'call', caller }, () => call(args))
  if (!isThenable(result)) return result
  pacer.noteActivity()
  const grace = method === 'start' ? { graceMs: startGraceMs } : {}
  if (caller.kind !== 'handler') return pace(context, { what, isShort, ...grace }, result)
  const endWait = scopes.beginWait(caller)
  return Promise.resolve(result)
    .then((value) => {
      if (storingMethods.test(method) && !transactional.test(subject))
        context.onStored(caller.name, what)
      return value
    })
    .finally(() => (context.isAlive() ? endWait() : never))
}
