/**
 * Observed state as a part of a node: opened when first needed, followed until the node stops, readable without waiting.
 */

import { requireOptions } from '../../options/arguments.ts'
import { checkSignalOption } from '../../options/signal-option.ts'
import type { HoldfastNode, Observed, Part } from '../../ports/node.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { processHold } from '../../runtime/lifecycle/process-hold.ts'
import { anySignal } from '../../runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../runtime/lifecycle/until-aborted.ts'
import { notifier } from '../../runtime/notifier.ts'
import { settledWithin } from '../../runtime/sleep.ts'

/** A changing state, such as a list of endpoints or members. */
export interface StateSource<State> {
  /** Returns the current state. */
  state(): State
  /** @returns a function that unsubscribes. */
  subscribe(onChange: () => void): () => void
  /** Resolves once anything is known. Rejects when it is closed. */
  ready(signal?: AbortSignal): Promise<void>
  /** The last state stays readable. Safe to repeat. */
  close(): Promise<void>
}

export interface ObservedOptions<State, Source extends StateSource<State>> {
  /** `discovery of "inventory"`. */
  readonly subject: string
  readonly unknown: State
  open(): Promise<Source>
}

export interface ObservedPart<State, Source> extends Observed<State>, Part {
  start(): Promise<void>
  /** `undefined` until it is open. */
  readonly source: Source | undefined
}

/** How long the node's start waits for the first state. Without a registry it goes on with an unknown one. */
const firstStateMs = 5_000

export function observedPart<State, Source extends StateSource<State>>(
  node: HoldfastNode,
  { subject, unknown, open }: ObservedOptions<State, Source>,
): ObservedPart<State, Source> {
  const { timers } = node.runtime
  // Sources poll in the background, so a process that only awaits a change would exit.
  const hold = processHold(timers)
  const opened = openOnce(openSource)
  const lifecycle = createLifecycle(`the ${subject}`, {
    close: async () => (await opened.settled())?.close(),
  })
  const openOutage = trackOutage(node, { task: `opening the ${subject}`, signal: lifecycle.signal })

  async function openSource(): Promise<Source> {
    const source = await open()
    openOutage.recovered()
    if (lifecycle.signal.aborted) await source.close()
    return source
  }

  return {
    get source() {
      return opened.current
    },
    current() {
      // Open in the background, so that later calls get a state even if the node is never started.
      if (opened.attempt === undefined && !lifecycle.signal.aborted) void openOutage.track(opened())
      return opened.current?.state() ?? unknown
    },
    async *watch(options) {
      requireOptions('options', options)
      checkSignalOption(node, `watch() of the ${subject}`, options)
      const { signal } = options ?? {}
      const stopSignal =
        signal === undefined ? lifecycle.signal : anySignal([signal, lifecycle.signal])
      if (stopSignal.aborted) return
      const source = await untilAborted(opened(), stopSignal).catch((error: unknown) => {
        if (!stopSignal.aborted) throw error
      })
      if (!source) return
      const changes = notifier(timers)
      const unsubscribe = source.subscribe(changes.notify)
      try {
        // This rejects only on an abort or a close, and both end the loop.
        await hold.during(source.ready(stopSignal)).catch(() => {})
        while (!stopSignal.aborted) {
          changes.clear()
          yield source.state()
          await hold.during(changes.wait({ signal: stopSignal }))
        }
      } finally {
        unsubscribe()
      }
    },
    ...lifecycle.running,
    async start() {
      const source = await opened()
      const controller = new AbortController()
      await settledWithin(timers, firstStateMs, source.ready(controller.signal))
      controller.abort()
    },
  }
}
