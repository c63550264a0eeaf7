/** Handlers that must end their jobs alike in a thread and in the main thread. */
import { HoldfastError, refuse } from 'holdfast'

const fail = (error) => () => Promise.reject(error())
const thrownBy = (call) => {
  try {
    call()
    return 'nothing'
  } catch (error) {
    return error.code
  }
}

class Money {
  #cents = 500
  toJSON() {
    return this.#cents
  }
}

export const cases = {
  queryResult: () =>
    new (class Result {
      rows = [{ id: 1 }]
      parsers = [Number]
    })(),
  toJson: () => ({ total: new Money() }),
  fields: fail(() => Object.assign(new Error('slow down'), { status: 429, isFinal: false })),
  aggregate: fail(() => new AggregateError([new TypeError('a'), 'b'], 'both', { cause: 7 })),
  text: fail(() => 'no error'),
  object: fail(() => ({ status: 503, code: 'E_BUSY' })),
  holdfast: fail(
    () => new HoldfastError('busy', 'not-applied', 'later', { details: { retryAfterMs: 300 } }),
  ),
  refusal: () => refuse('too large', { limit: 1 }),
  function: () => ({ rows: [1, { next() {} }] }),
  promise: () => new Map([['a', Promise.resolve()]]),
  values: ({ bytes, url }) => ({ text: bytes.toString(), host: url.host, bytes, url }),
  cycle() {
    const value = { bytes: Buffer.from('a') }
    return Object.assign(value, { self: value })
  },
  misuse: (_, { progress, runLater }) => [
    thrownBy(() => runLater(-1)),
    thrownBy(() => progress(() => {})),
    thrownBy(() => progress('x'.repeat(20_000))),
  ],
  log: (_, { log }) => log(Object.assign(new Error('reset'), { code: 'ECONNRESET' })),
}

// biome-ignore lint/style/noDefaultExport: a handler module has one
export default (input, context) => cases[input.name](input, context)
