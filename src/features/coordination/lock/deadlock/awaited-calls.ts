/**
 * Tells whether anything waits for a call that was made inside a `run`. One that nobody awaits, as in
 * `void orders.run(id, tidy).catch(log)`, does not keep that `run` from ending, and so is no part of a deadlock.
 */

export interface Call {
  isAwaited: boolean
}

/** `await` skips the `then` of a plain promise, but not that of a subclass. */
class CallPromise<Result> extends Promise<Result> {
  readonly #call: Call

  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  constructor(call: Call, result: Promise<Result>) {
    super((resolve, reject) => result.then(resolve, reject))
    this.#call = call
  }

  // biome-ignore lint/suspicious/noThenProperty: it is a promise
  override then<Value = Result, Fallback = never>(
    onValue?: ((value: Result) => Value | PromiseLike<Value>) | null,
    onError?: ((error: unknown) => Fallback | PromiseLike<Fallback>) | null,
  ): Promise<Value | Fallback> {
    this.#call.isAwaited = true
    return super.then(onValue, onError)
  }

  override catch<Fallback = never>(
    onError?: ((error: unknown) => Fallback | PromiseLike<Fallback>) | null,
  ): Promise<Result | Fallback> {
    return new CallPromise(this.#call, super.then(undefined, onError))
  }

  override finally(onEnd?: (() => void) | null): Promise<Result> {
    return new CallPromise(this.#call, super.then().finally(onEnd))
  }
}

export function observeCall<Result>(begin: (call: Call) => Promise<Result>): Promise<Result> {
  const call = { isAwaited: false }
  return new CallPromise(call, begin(call))
}
