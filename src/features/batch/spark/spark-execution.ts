/**
 * One statement on Spark Connect, from `ExecutePlan` to `ReleaseExecute`. The statement is sent once. When its stream breaks, or
 * Spark ends it as it does every two minutes, `ReattachExecute` continues after the last response.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import { classifyEffects } from '../sql/effects.ts'
import { notify } from '../sql/listeners.ts'
import type { SqlQueryOptions, SqlRow, SqlStatement } from '../sql/sql-engine.ts'
import { loadArrowReader } from './arrow-rows.ts'
import { type Channel, type ChannelOptions, openChannel } from './grpc-channel.ts'
import { CallFailure, isDisconnection, translateSparkError } from './spark-errors.ts'
import {
  type Artifact,
  artifactRequests,
  configRequest,
  executeRequest,
  interruptRequest,
  isArtifactAccepted,
  type Operation,
  parseResponse,
  reattachRequest,
  releaseRequest,
  releaseSessionRequest,
  type SparkResponse,
} from './spark-messages.ts'

export interface SparkClient extends ChannelOptions, Pick<Operation, 'userId' | 'clientType'> {
  readonly settings: Readonly<Record<string, string>>
  readonly reconnectMs: number
  /** The URL names the session, so it is never replaced. */
  readonly isSessionGiven: boolean
  sessionId: string | undefined
}

export interface SparkQueryOptions extends SqlQueryOptions {
  /** Spark keeps them as long as their session, so the statement gets its own unless the URL names one. */
  readonly artifacts?: readonly Artifact[]
}

interface Execution {
  readonly client: SparkClient
  operation: Operation
  channel?: Channel | undefined
  /** Spark may have received the statement, so it is never sent again, and a failure may have had effects. */
  isSent: boolean
  isComplete: boolean
}

const backoff = { baseMs: 100, capMs: 5_000 }
const cleanupTimeoutMs = 10_000

export async function* execute(
  shared: SparkClient,
  statement: SqlStatement,
  options: SparkQueryOptions,
): AsyncGenerator<SqlRow[]> {
  const { signal, artifacts = [] } = options
  const hasOwnSession = artifacts.length > 0 && !shared.isSessionGiven
  const client = hasOwnSession ? { ...shared, sessionId: undefined } : shared
  const readRows = await loadArrowReader()
  client.sessionId ??= randomUUID()
  const { sessionId, userId, clientType, address } = client
  const operation = { sessionId, userId, clientType, operationId: randomUUID() }
  const execution: Execution = { client, operation, isSent: false, isComplete: false }
  let ending: Promise<string | undefined> | undefined
  // An abort ends the statement even while the caller is not reading.
  const end = () => (ending ??= finish(execution))
  signal?.addEventListener('abort', end)
  let hasRows = false
  try {
    await openSession(execution, signal)
    for (const artifact of artifacts) await addArtifact(execution, artifact, signal)
    for await (const { batch, percent } of streamResponses(execution, statement, options)) {
      if (percent !== undefined) notify(options.progress, percent)
      if (batch === undefined) continue
      hasRows = true
      for (const rows of readRows(batch.data, batch.rowCount)) {
        signal?.throwIfAborted()
        yield rows
      }
    }
  } catch (error) {
    const effects = execution.isSent ? classifyEffects(statement.sql) : 'none'
    if (!signal?.aborted)
      throw translateSparkError(error, address, hasRows && effects !== 'none' ? 'script' : effects)
    const failure = await end()
    const message = failure
      ? `the statement was cancelled, but may still be running on Spark: ${failure}`
      : 'the statement was interrupted'
    const cause = signal.reason
    throw new (effects === 'none' ? CancelledError : OutcomeUnknownError)(message, { cause })
  } finally {
    signal?.removeEventListener('abort', end)
    await end()
    if (hasOwnSession) await releaseSession(execution)
    execution.channel?.close()
  }
}

async function callUnary(
  channel: Channel,
  method: string,
  request: Uint8Array,
  signal?: AbortSignal,
): Promise<void> {
  for await (const _ of channel.call(method, request, signal));
}

/**
 * The settings are sent before each statement, because a restarted server makes a fresh session under the old id. A bad token or
 * an expired session also shows here, while it is certain that the statement has not run.
 */
async function openSession(execution: Execution, signal: AbortSignal | undefined): Promise<void> {
  const { client, operation } = execution
  const channel = await openChannel(client, signal)
  execution.channel = channel
  const configure = () =>
    callUnary(channel, 'Config', configRequest(execution.operation, client.settings), signal)
  try {
    await configure()
  } catch (error) {
    const hasExpired =
      error instanceof CallFailure && error.errorClass === 'INVALID_HANDLE.SESSION_CLOSED'
    if (!hasExpired || client.isSessionGiven) throw error
    if (client.sessionId === operation.sessionId) client.sessionId = randomUUID()
    execution.operation = { ...operation, sessionId: client.sessionId as string }
    await configure()
  }
}

async function addArtifact(
  { channel, operation }: Execution,
  artifact: Artifact,
  signal: AbortSignal | undefined,
): Promise<void> {
  let isAccepted = false
  const requests = artifactRequests(operation, artifact)
  for await (const response of (channel as Channel).call('AddArtifacts', requests, signal))
    isAccepted = isArtifactAccepted(response)
  if (!isAccepted) throw new UnavailableError(`the artifact ${artifact.name} reached Spark damaged`)
}

/** Never rejects, because Spark also releases a session that has been idle for an hour. */
async function releaseSession({ client, channel, operation }: Execution): Promise<void> {
  if (channel === undefined) return
  const signal = AbortSignal.timeout(Math.min(cleanupTimeoutMs, client.silenceMs))
  await callUnary(channel, 'ReleaseSession', releaseSessionRequest(operation), signal).catch(
    () => {},
  )
}

/** Yields the responses up to the last one. After a disconnection it reattaches for up to `reconnectMs`. */
async function* streamResponses(
  execution: Execution,
  statement: SqlStatement,
  { signal, reconnecting }: SqlQueryOptions,
): AsyncGenerator<SparkResponse> {
  const { client, operation } = execution
  const acknowledge = createAcknowledger(execution)
  let lastResponseId: string | undefined
  let failures = 0
  let deadlineMs = 0
  while (!execution.isComplete) {
    const isFirst = !execution.isSent
    let isConnected = false
    try {
      signal?.throwIfAborted()
      execution.channel ??= await openChannel(client, signal)
      isConnected = true
      const [method, request] = isFirst
        ? ['ExecutePlan', executeRequest(operation, statement)]
        : ['ReattachExecute', reattachRequest(operation, lastResponseId)]
      execution.isSent = true
      for await (const message of execution.channel.call(method, request, signal)) {
        const response = parseResponse(message)
        failures = 0
        lastResponseId = response.responseId ?? lastResponseId
        execution.isComplete ||= response.isComplete
        if (response.batch) acknowledge(lastResponseId)
        yield response
      }
      failures = 0
      if (!execution.isComplete) await sleep(backoff.baseMs, undefined, { signal })
    } catch (error) {
      if (execution.isComplete) return
      if (isFirst && error instanceof CallFailure && error.isUnsent) execution.isSent = false
      if (signal?.aborted || !execution.isSent || !isDisconnection(error)) throw error
      execution.channel?.close()
      execution.channel = undefined
      // Silence can be normal. If Spark is down, the new connection fails.
      if (error.isSilence && isConnected) {
        failures = 0
        continue
      }
      if (failures === 0) deadlineMs = performance.now() + client.reconnectMs
      failures += 1
      if (performance.now() >= deadlineMs) throw error
      const message = `lost the connection to Spark at ${client.address}: ${error.message}`
      notify(reconnecting, new UnavailableError(message, { cause: error }))
      await sleep(exponentialMs(backoff, failures), undefined, { signal })
    }
  }
}

/** Lets Spark free the responses that have arrived. One request is under way at a time. */
function createAcknowledger(execution: Execution): (responseId: string | undefined) => void {
  let isBusy = false
  return (responseId) => {
    const { channel, operation } = execution
    if (isBusy || channel === undefined || responseId === undefined) return
    isBusy = true
    callUnary(channel, 'ReleaseExecute', releaseRequest(operation, responseId))
      // A broken connection is reported by the stream of responses, and the next release covers this one.
      .catch(() => {})
      .finally(() => {
        isBusy = false
      })
  }
}

/**
 * Interrupts the statement if it has not completed, and releases it. Spark does both by itself five minutes after its client has
 * left, so a failure matters only to a caller who cancels. Never rejects. @returns why the interrupt failed.
 */
async function finish(execution: Execution): Promise<string | undefined> {
  const { client, operation, isSent, isComplete } = execution
  if (!isSent) return undefined
  const signal = AbortSignal.timeout(Math.min(cleanupTimeoutMs, client.silenceMs))
  let isStopped = isComplete
  let channel: Channel | undefined
  try {
    // The connection of a statement that did not complete may be broken.
    channel = (isComplete && execution.channel) || (await openChannel(client, signal))
    if (!isStopped) await callUnary(channel, 'Interrupt', interruptRequest(operation), signal)
    isStopped = true
    await callUnary(channel, 'ReleaseExecute', releaseRequest(operation), signal)
    return undefined
  } catch (error) {
    return isStopped ? undefined : errorMessage(error)
  } finally {
    channel?.close()
  }
}
