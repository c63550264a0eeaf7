/**
 * Group commit for questions to an engine: what is asked in one turn of the event loop travels together, so that
 * 64 callers pay for one round trip and one commit.
 */
export interface TurnBatchOptions<Question, Answer> {
  /** How many travel together. Smaller batches let client and server work at the same time. */
  readonly sizeMax: number
  /** How many batches may be without an answer. Meanwhile the next one grows. */
  readonly inFlightMax: number
  /** Two questions with the same key never travel together. Absent: they may. */
  keyOf?(question: Question): string
  /** With `keyOf`: a batch that weighs `max` takes no more. */
  readonly weight?: { of(question: Question): number; readonly max: number }
  /** Calls back at the end of this turn of the event loop. */
  defer(flush: () => void): void
  /** Answers in the order of the questions. An answer that is a promise settles by itself, and does not hold up the next batch. */
  ask(questions: readonly Question[]): Promise<readonly (Answer | Promise<Answer>)[]>
  /**
   * For one caller who asks one question after another: while the last question travelled alone and has its answer, the
   * next one leaves at once by this function. It must reject, never throw.
   */
  askAlone?(question: Question): Promise<Answer>
}

interface Pending<Question, Answer> {
  readonly question: Question
  resolve(answer: Answer): void
  reject(error: unknown): void
}

export function turnBatch<Question, Answer>(
  options: TurnBatchOptions<Question, Answer>,
): (question: Question) => Promise<Answer> {
  const { sizeMax, inFlightMax, keyOf, weight, defer, ask, askAlone } = options
  let pending: Pending<Question, Answer>[] = []
  let inFlight = 0
  let isDeferred = false
  /** The questions since nothing was pending or in flight. */
  let burst = 0

  function nextBatch(): Pending<Question, Answer>[] {
    if (!keyOf) return pending.splice(0, sizeMax)
    const batch: Pending<Question, Answer>[] = []
    const later: Pending<Question, Answer>[] = []
    const keys = new Set<string>()
    let room = weight?.max ?? 1
    for (const one of pending) {
      if (batch.length === sizeMax || room <= 0) break
      const key = keyOf(one.question)
      if (keys.has(key)) later.push(one)
      else {
        keys.add(key)
        batch.push(one)
        room -= weight?.of(one.question) ?? 0
      }
    }
    pending = later.concat(pending.slice(batch.length + later.length))
    return batch
  }

  function flush(): void {
    isDeferred = false
    while (pending.length > 0 && inFlight < inFlightMax) {
      inFlight += 1
      void send(nextBatch())
    }
  }

  async function send(batch: readonly Pending<Question, Answer>[]): Promise<void> {
    try {
      const answers = await ask(batch.map(({ question }) => question))
      for (const [index, one] of batch.entries()) one.resolve(answers[index] as Answer)
    } catch (error) {
      for (const one of batch) one.reject(error)
    } finally {
      answered()
    }
  }

  function answered(): void {
    inFlight -= 1
    if (pending.length > 0) later()
  }

  /** Who has just been answered asks again in this turn: its question is to travel, too. */
  function later(): void {
    if (isDeferred) return
    isDeferred = true
    defer(flush)
  }

  return (question) => {
    const isIdle = inFlight === 0 && pending.length === 0
    if (askAlone && isIdle && burst === 1) {
      inFlight = 1
      const answer = askAlone(question)
      answer.then(answered, answered)
      return answer
    }
    burst = isIdle ? 1 : burst + 1
    return new Promise((resolve, reject) => {
      pending.push({ question, resolve, reject })
      if (!keyOf && pending.length >= sizeMax) flush()
      else later()
    })
  }
}
