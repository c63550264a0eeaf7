/**
 * The signature of this process for rebuilds. See `tables/signature.ts`.
 */
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import {
  type Checkpoint,
  findCheckpoint,
  type ModelDefinition,
  selectCheckpoints,
} from './checkpoint-table.ts'
import { statementsOf } from './tables/copies.ts'
import { renewSignature } from './tables/signature.ts'
import type { Transactions } from './transactions.ts'

export interface OwnSignature {
  text(): string
  isBlocked(): boolean
  /** Keeps other processes from continuing the copy. */
  block(generation: number): Promise<void>
  /** Call it at each step of a rebuild. It sends heartbeats, and lifts a block that the copy has passed. */
  renew(next: Checkpoint): Promise<void>
  /** Call it after a swap. */
  reset(): void
}

const heartbeatEveryMs = 2_000

export function createOwnSignature(
  { clock, cryptography, random }: Runtime,
  model: ModelDefinition,
  { run, query }: Pick<Transactions<unknown>, 'run' | 'query'>,
): OwnSignature {
  let blocked: { readonly position: number; readonly signature: string } | undefined
  let renewedMs = Number.NEGATIVE_INFINITY
  function digest(): string {
    const statements = statementsOf(model, { role: 'next', generation: 0 })
    return cryptography.hmac(new Uint8Array(32), JSON.stringify(statements))
  }

  return {
    text: () => blocked?.signature ?? digest(),
    isBlocked: () => blocked !== undefined,
    async block(generation) {
      const next = findCheckpoint(await query(selectCheckpoints, model.path), 'next')
      if (next?.generation !== generation) return
      const signature = blocked?.signature ?? `${digest()} ${random.id('rebuild')}`
      await run(() => renewSignature(model, generation, signature))
      blocked = { position: next.position, signature }
    },
    async renew({ generation, position }) {
      const hasPassed = blocked !== undefined && position > blocked.position
      if (!hasPassed && clock.monotonicMs() - renewedMs < heartbeatEveryMs) return
      await run(() => renewSignature(model, generation, hasPassed ? digest() : undefined))
      renewedMs = clock.monotonicMs()
      if (hasPassed) blocked = undefined
    },
    reset() {
      blocked = undefined
    },
  }
}
