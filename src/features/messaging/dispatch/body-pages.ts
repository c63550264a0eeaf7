/**
 * Sends the bodies of a large `sendAll` in pages. All are encoded within the call, and those after the first page wait as
 * bytes, outside the heap.
 */

interface EncodedBody {
  readonly text: string
  readonly form: string
}

/** In characters. A page fills several requests of any engine. */
const pageLengthMax = 16_000_000
const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

class WaitingBody implements EncodedBody {
  readonly form: string
  readonly startsPage: boolean
  readonly #bytes: Uint8Array

  constructor({ text, form }: EncodedBody, startsPage: boolean) {
    this.form = form
    this.startsPage = startsPage
    this.#bytes = encoder.encode(text)
  }

  get text(): string {
    return decoder.decode(this.#bytes)
  }
}

/** Returns a function to which the bodies of one list are passed in order. It gives the form in which each is kept. */
export function createPaging(): (body: EncodedBody) => EncodedBody {
  let isFirstPage = true
  let length = 0
  return (body) => {
    const startsPage = length >= pageLengthMax
    if (startsPage) isFirstPage = false
    length = (startsPage ? 0 : length) + body.text.length
    return isFirstPage ? body : new WaitingBody(body, startsPage)
  }
}

export const isPaged = (bodies: readonly EncodedBody[]): boolean =>
  bodies.at(-1) instanceof WaitingBody

export interface PageTurns {
  /** Call it for each body in order. A body after the first page is returned when the page before it has been tried. */
  next(body: EncodedBody): EncodedBody | Promise<EncodedBody>
  /** Notes the first try to store the latest body. */
  tried(attempt: Promise<unknown>): void
}

export function createPageTurns(): PageTurns {
  const attempts: Promise<unknown>[] = []
  let turn: Promise<unknown> | undefined
  return {
    next(body) {
      if (body instanceof WaitingBody && body.startsPage)
        turn = Promise.allSettled(attempts.splice(0))
      return turn?.then(() => body) ?? body
    },
    tried: (attempt) => void attempts.push(attempt),
  }
}
