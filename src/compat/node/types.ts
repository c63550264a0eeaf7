/**
 * The node and its options as the root entry point declares them: the current ones, plus those of 0.1.
 */
import type { HoldfastOptions as CurrentOptions } from '../../node/options.ts'
import type { Driver as CurrentDriver } from '../../ports/driver.ts'
import type { HoldfastNode as CurrentNode } from '../../ports/node.ts'
import type { SqlDatabase } from '../../ports/sql-database.ts'
import type { Procedures, Service } from '../../services/rpc/service.ts'
import type { Idempotency, IdempotencyOptions } from '../features/idempotency.ts'
import type { Observer } from '../observer.ts'
import type { Lock, LockOptions } from '../restored/coordination/lock.ts'
import type { Queue, QueueOptions } from '../restored/messaging/queue.ts'
import type { Driver, DriverStores } from '../restored/ports/driver.ts'
import type { BoundSaga } from '../restored/saga/bound-saga.ts'
import type { SagaEngineOptions, SagaView } from '../restored/saga/contract.ts'
import type { SagaOptions } from '../restored/saga/definition.ts'
import type { Handlers, RpcClient } from '../services/rpc.ts'

/** What `holdfast()` returns. Pass it to the features: `queue(node, 'orders')`. */
export interface HoldfastNode extends CurrentNode, NodeMethods {}

/** Options of `holdfast()`. */
export interface HoldfastOptions extends CurrentOptions, FormerOptions {}

export interface FormerOptions {
  /** @deprecated Use `otherwise: sqlite(path)`. */
  readonly path?: string
  /** @deprecated Use `observe: [observer]`. */
  readonly observer?: Observer
  /** @deprecated Use `queues`. */
  readonly work?: Driver | CurrentDriver<'queues'>
  /** @deprecated Use `ttlMs` of `serve()`. */
  readonly registrationTtlMs?: number
  /** @deprecated Use `concurrency`, `ttlMs` and `retainMs` of `saga()`. */
  readonly sagas?: Omit<SagaEngineOptions, 'observer'>
}

/** @deprecated Use `PortDrivers` of `holdfast`. */
export interface PortDrivers {
  readonly leases?: Driver | CurrentDriver<'leases'>
  readonly registry?: Driver | CurrentDriver<'registry'>
  readonly records?: Driver | CurrentDriver<'records'>
  readonly work?: Driver | CurrentDriver<'queues'>
}

/** @deprecated Use `HoldfastOptions` of `holdfast`. */
export interface OptionsOf01 extends Omit<HoldfastOptions, keyof PortDrivers>, PortDrivers {}

/** @deprecated Use `node.port()`. */
export type Stores = Required<DriverStores>

/** @deprecated Use `ClientOptions` of `holdfast/services`. */
export interface ClientOptions {
  /** For all attempts of a call together. 1 to 3_600_000. */
  readonly timeoutMs: number
  /** Attempts of a call, the first included. 1 to 20. Default 3. */
  readonly attemptsMax?: number
  /** How long a call waits for an instance to appear. Default 1_000. */
  readonly waitForReadyMs?: number
}

/** The methods that a node had in 0.1. */
export interface NodeMethods {
  /** @deprecated Use `node.port()`. */
  readonly stores: Stores
  /** @deprecated Use `address` of what `serve()` returns. */
  readonly address: string | undefined
  /** @deprecated Use `lock(node, 'invoice', { ttlMs }).acquire('42')` for the name `invoice/42`. */
  lock(name: string, options: Omit<LockOptions, 'waitMs'>): Promise<Lock>
  /** @deprecated Use `lock(node, name, { ttlMs }).tryAcquire(key)`. */
  tryLock(name: string, options: LockOptions): Promise<Lock | undefined>
  /** @deprecated Use `lock(node, name, { ttlMs }).run(key, work)`. */
  withLock<Result>(
    name: string,
    options: Omit<LockOptions, 'waitMs'>,
    work: (lock: Lock) => Promise<Result>,
  ): Promise<Result>
  /** @deprecated Use `queue(node, name, options)` of `holdfast/messaging`. */
  queue<Payload>(name: string, options?: QueueOptions<Payload>): Queue<Payload>
  /** @deprecated Use `saga(node, name, options)` of `holdfast/transactions`. */
  saga<Input>(name: string, options: SagaOptions<Input>): BoundSaga<Input, Record<never, never>>
  /** @deprecated Use `find(id)` of the saga. */
  inspectSaga(name: string, id: string): Promise<SagaView | undefined>
  /** @deprecated Use `idempotency(node, name, { ttlMs })` of `holdfast/transactions`. */
  idempotency(options: IdempotencyOptions): Idempotency
  /** @deprecated Use `sqliteDatabase(node, options)` of `holdfast/drivers/sqlite`. */
  database(options: {
    readonly path: string
    readonly migrations: readonly string[]
  }): Promise<SqlDatabase>
  /** @deprecated Use `serve(node, service, handlers)` of `holdfast/services`. */
  serve<P extends Procedures>(service: Service<P>, handlers: Handlers<P>): void
  /** @deprecated Use `client(node, service, options)` of `holdfast/services`. */
  client<P extends Procedures>(service: Service<P>, options: ClientOptions): RpcClient<P>
  /** @deprecated Use `node.stop()`. */
  close(options?: { readonly drainMs?: number; readonly spreadMs?: number }): Promise<void>
}
