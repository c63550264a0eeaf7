/**
 * A replication connection with a temporary slot, over the package pg-logical-replication. The slot ends with the
 * connection, and the server ends a connection that is silent. So a dead or paused process keeps no WAL.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'

/** The part of a message of pgoutput used here. */
export interface Change {
  readonly tag: string
  readonly xid?: number
  readonly relation?: { readonly relationOid: number }
  readonly new?: Readonly<Record<string, unknown>>
}

interface Plugin {
  parse(bytes: Uint8Array): Change
  start(
    client: { query(text: string): Promise<unknown> },
    slot: string,
    lsn: string,
  ): Promise<unknown>
}

/** The part of pg-logical-replication used here. */
export interface ReplicationLibrary {
  readonly PgoutputPlugin: new (options: object) => Plugin
  readonly LogicalReplicationService: new (
    client: object,
    options: object,
  ) => {
    on(event: string, listener: (...values: never[]) => void): unknown
    subscribe(plugin: Plugin, slot: string): Promise<unknown>
    acknowledge(lsn: string, wantsReply: boolean): Promise<unknown>
    stop(): Promise<unknown>
  }
}

export interface ReplicationOptions {
  /** The options of a pg client. */
  readonly client: object
  readonly slot: string
  onStart(): void
  onChange(change: Change): void
  onError(error: unknown): void
}

export const publication = 'holdfast_outbox'
export const silenceMaxMs = 10_000

export async function loadLibrary(): Promise<ReplicationLibrary> {
  const name = 'pg-logical-replication'
  try {
    // Inside `try`, so that bundlers treat the package as optional.
    return (await import('pg-logical-replication')) as unknown as ReplicationLibrary
  } catch (cause) {
    throw new ConfigurationError(`${name} cannot be loaded: run "npm install ${name}"`, { cause })
  }
}

export interface ReplicationConnection {
  /**
   * Lets the server discard the WAL received so far.
   * @returns whether the server has sent anything since the last call.
   */
  acknowledge(): boolean
  close(): void
}

export function openReplication(
  library: ReplicationLibrary,
  { client, slot, onStart, onChange, onError }: ReplicationOptions,
): ReplicationConnection {
  const service = new library.LogicalReplicationService(
    { ...client, application_name: slot, query_timeout: 0 },
    { acknowledge: { auto: false, timeoutSeconds: 0 } },
  )
  const pgoutput = new library.PgoutputPlugin({ protoVersion: 1, publicationNames: [publication] })
  let receivedLsn: string | undefined
  let hasReceived = false
  const acknowledge = (wantsReply: boolean): void =>
    void service
      .acknowledge(receivedLsn ? lsnBefore(receivedLsn) : '0/0', wantsReply)
      .catch(onError)

  service.on('start', onStart)
  service.on('error', onError)
  service.on('data', (lsn: string, change: Change) => {
    hasReceived = true
    if (change.tag === 'commit') receivedLsn = lsn
    onChange(change)
  })
  service.on('heartbeat', (lsn: string, _atMs: number, wantsReply: boolean) => {
    hasReceived = true
    receivedLsn = lsn
    if (wantsReply) acknowledge(false)
  })
  const plugin: Plugin = {
    parse: (bytes) => pgoutput.parse(bytes),
    async start(session, ...from) {
      // One limit for each stage: while the slot waits for open transactions, before the stream, and during it.
      const limits = ['lock_timeout', 'idle_session_timeout', 'wal_sender_timeout']
      await session.query(limits.map((name) => `SET ${name} = ${silenceMaxMs}`).join(';'))
      await session.query(
        `CREATE_REPLICATION_SLOT ${slot} TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT`,
      )
      return pgoutput.start(session, ...from)
    },
  }
  service.subscribe(plugin, slot).then(() => onError(new Error('the stream has ended')), onError)

  return {
    acknowledge() {
      const hadReceived = hasReceived
      hasReceived = false
      acknowledge(true)
      return hadReceived
    },
    close: () => void service.stop().catch(() => {}), // it was closed already
  }
}

/** The library adds 1 to what it acknowledges, but a server that shuts down waits for exactly what it has sent. */
function lsnBefore(lsn: string): string {
  const [high, low = ''] = lsn.split('/')
  const before = BigInt(`0x${high}${low.padStart(8, '0')}`) - 1n
  return `${(before >> 32n).toString(16)}/${BigInt.asUintN(32, before).toString(16)}`
}
