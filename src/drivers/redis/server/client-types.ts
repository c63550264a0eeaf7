/**
 * The parts of ioredis and node-redis that the driver uses, as structural types, and the options of its connections.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import type { Outages } from '../../shared/connection/outages.ts'

/** The part of ioredis used here. */
export interface IoredisClient {
  duplicate(options?: object): IoredisClient
  connect(): Promise<void>
  call(command: string, ...values: string[]): Promise<unknown>
  subscribe(...channels: string[]): Promise<unknown>
  unsubscribe(...channels: string[]): Promise<unknown>
  on(event: string, listener: (...values: unknown[]) => void): unknown
  disconnect(): void
}

/** The part of node-redis used here. */
export interface NodeRedisClient {
  readonly options?: { readonly socket?: object | undefined } | undefined
  duplicate(options?: object): NodeRedisClient
  connect(): Promise<unknown>
  sendCommand(args: readonly string[]): Promise<unknown>
  subscribe(channel: string, listener: (message: string) => void): Promise<unknown>
  unsubscribe(channel: string): Promise<unknown>
  on(event: string, listener: (...values: unknown[]) => void): unknown
  /** Version 4 has `disconnect` instead. */
  destroy?(): void
}

/** The part of node-redis's Sentinel client used here. */
export interface NodeRedisSentinel extends Omit<NodeRedisClient, 'duplicate' | 'sendCommand'> {
  duplicate(options?: object): NodeRedisSentinel
  sendCommand(isReadonly: boolean, args: string[]): Promise<unknown>
  getSentinelNode(): unknown
}

/** A client of one server. */
export type ServerClient = IoredisClient | NodeRedisClient

export type RedisClient = IoredisClient | NodeRedisClient | NodeRedisSentinel

export interface RedisConnectionOptions {
  /** Subscribes with `SSUBSCRIBE`. */
  readonly usesShardChannels?: boolean
  readonly timers: Timers
  /** A command waits this long for a connection before it is refused. Default: 2_000. */
  readonly connectWithinMs?: number
  /** A connection is replaced if a command has had no reply for this long. Default: 5_000. */
  readonly silentMsMax?: number
  /** For a connection that carries blocking commands: how long they block at most. */
  readonly blocksMsMax?: number
  /** For reports: `host:port` of a server in a cluster. */
  readonly address?: string
  /** Receives background failures. By default they are not reported. */
  readonly outages?: Outages
}

export interface RedisListener {
  message(text: string): void
  /** Messages may have been missed: the connection was lost and is back. */
  missed?(): void
}
