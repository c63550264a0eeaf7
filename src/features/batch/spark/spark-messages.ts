/**
 * The requests and responses of `spark.connect.SparkConnectService`. The field numbers are those of `base.proto`,
 * `relations.proto` and `expressions.proto` in Spark 4.
 *
 * `text`, `integer`, `double` and `nested` each encode one field, whose number is their first argument.
 */

import { crc32 } from 'node:zlib'
import {
  concatFields,
  double,
  integer,
  nested,
  parseFields,
  text,
} from '../../../core/runtime/framing/protobuf.ts'
import type { SqlParameter, SqlStatement } from '../sql/sql-engine.ts'
import { classOf, elementType, type ScalarType, scalarType } from '../sql/statement.ts'

export interface Operation {
  readonly sessionId: string
  readonly userId: string
  readonly clientType: string
  /** Chosen by the client, so that it can reattach even if no response has arrived. */
  readonly operationId: string
}

export interface SparkResponse {
  readonly responseId: string | undefined
  /** An Arrow IPC stream. */
  readonly batch: { readonly data: Uint8Array; readonly rowCount: number } | undefined
  readonly percent: number | undefined
  readonly isComplete: boolean
}

/** A file that Spark copies to each executor of the session. */
export interface Artifact {
  readonly name: string
  readonly bytes: Uint8Array
}

const interruptByOperationId = 3
const artifactChunkBytes = 2 ** 18
/** The fields of `DataType`, in `types.proto`. */
const dataTypes = { null: 1, boolean: 3, integer: 6, bigint: 7, double: 9, wide: 10, string: 11 }
const widePrecision = 38

/** Every request begins with these fields. */
const encodeSession = ({ sessionId, userId }: Operation): Uint8Array =>
  concatFields([text(1, sessionId), nested(2, text(1, userId))])

export function configRequest(
  operation: Operation,
  settings: Readonly<Record<string, string>>,
): Uint8Array {
  const pairs = Object.entries(settings).map(([key, value]) =>
    nested(1, text(1, key), text(2, value)),
  )
  return concatFields([
    encodeSession(operation),
    nested(3, nested(1, ...pairs)),
    text(4, operation.clientType),
  ])
}

/** The messages of one `AddArtifacts` call. */
export function* artifactRequests(
  operation: Operation,
  { name, bytes }: Artifact,
): Generator<Uint8Array> {
  const chunks = Math.ceil(bytes.length / artifactChunkBytes)
  const path = text(1, `files/${name}`)
  const sizes = [integer(2, bytes.length), integer(3, chunks)]
  // Spark completes a chunked artifact only at a later chunk, so one of a single chunk goes as a batch.
  const begin = (chunk: readonly Uint8Array[]) =>
    chunks === 1
      ? nested(3, nested(1, path, nested(2, ...chunk)))
      : nested(4, path, ...sizes, nested(4, ...chunk))
  for (let at = 0; at < bytes.length; at += artifactChunkBytes) {
    const data = bytes.subarray(at, at + artifactChunkBytes)
    const chunk = [nested(1, data), integer(2, crc32(data))]
    const payload = at === 0 ? begin(chunk) : nested(5, ...chunk)
    yield concatFields([encodeSession(operation), payload, text(6, operation.clientType)])
  }
}

/** Spark drops an artifact whose checksum is wrong, and says so only here. */
export const isArtifactAccepted = (response: Uint8Array): boolean =>
  parseFields(response).messages(1)[0]?.count(2) === 1

export const releaseSessionRequest = (operation: Operation): Uint8Array =>
  concatFields([encodeSession(operation), text(3, operation.clientType)])

export function executeRequest(
  operation: Operation,
  { sql, parameters = [] }: SqlStatement,
): Uint8Array {
  // `pos_arguments` or `named_arguments` of the `SQL` relation.
  const values = Array.isArray(parameters)
    ? parameters.map((value) => nested(5, encodeExpression(value)))
    : Object.entries(parameters).map(([name, value]) =>
        nested(4, text(1, name), nested(2, encodeExpression(value))),
      )
  // plan.root.sql.query
  const plan = nested(3, nested(1, nested(10, text(1, sql), concatFields(values))))
  // request_options.reattach_options.reattachable
  const reattachable = nested(5, nested(1, integer(1, 1)))
  const { clientType, operationId } = operation
  return concatFields([
    encodeSession(operation),
    plan,
    text(4, clientType),
    reattachable,
    text(6, operationId),
  ])
}

export const reattachRequest = (operation: Operation, lastResponseId?: string): Uint8Array =>
  concatFields([encodeSession(operation), text(3, operation.operationId), text(5, lastResponseId)])

/** Without a response id, the request releases the whole operation. */
export function releaseRequest(operation: Operation, untilResponseId?: string): Uint8Array {
  const release = untilResponseId === undefined ? nested(5) : nested(6, text(1, untilResponseId))
  return concatFields([encodeSession(operation), text(3, operation.operationId), release])
}

export const interruptRequest = (operation: Operation): Uint8Array =>
  concatFields([
    encodeSession(operation),
    integer(4, interruptByOperationId),
    text(6, operation.operationId),
  ])

export function parseResponse(message: Uint8Array): SparkResponse {
  const fields = parseFields(message)
  // The fields are `arrow_batch` (2), `response_id` (13), `result_complete` (14) and `execution_progress` (18).
  const [batch] = fields.messages(2)
  const stages = fields.messages(18)[0]?.messages(1) ?? []
  const total = (field: number) => stages.reduce((sum, stage) => sum + stage.count(field), 0)
  const tasks = total(2)
  const completedTasks = total(3)
  return {
    responseId: fields.text(13),
    batch: batch && { rowCount: batch.count(1), data: batch.bytes(2) ?? new Uint8Array() },
    percent: tasks > 0 ? Math.min(100, (100 * completedTasks) / tasks) : undefined,
    isComplete: fields.bytes(14) !== undefined,
  }
}

/** The metadata of the `google.rpc.ErrorInfo` in a `google.rpc.Status`. */
export function parseErrorInfo(status: Uint8Array): Map<string, string> {
  const entries = parseFields(status)
    .messages(3)
    .filter((detail) => detail.text(1)?.endsWith('google.rpc.ErrorInfo'))
    .flatMap((detail) => detail.messages(2)[0]?.messages(3) ?? [])
  return new Map(entries.map((entry) => [entry.text(1) ?? '', entry.text(2) ?? '']))
}

/** A list is a call of `array`. Spark refuses an argument that needs a cast, so its elements are sent with one type. */
function encodeExpression(value: SqlParameter): Uint8Array {
  if (Array.isArray(value)) {
    const type = elementType(value)
    const elements = value.map((item) => nested(2, nested(1, encodeLiteral(item, type))))
    return nested(3, text(1, 'array'), concatFields(elements))
  }
  if (classOf(value) === 'Uint8Array') return nested(1, nested(2, value as Uint8Array))
  if (classOf(value) !== 'Date') return nested(1, encodeLiteral(value, scalarType(value)))
  // A timestamp, in microseconds.
  return nested(1, integer(17, BigInt((value as Date).getTime()) * 1_000n))
}

function encodeLiteral(value: SqlParameter, type: ScalarType): Uint8Array | undefined {
  if (value === null) {
    const digits = type === 'wide' ? [integer(1, 0), integer(2, widePrecision)] : []
    return nested(1, nested(dataTypes[type], ...digits))
  }
  if (type === 'string') return text(13, value as string)
  if (type === 'boolean') return integer(3, Number(value))
  if (type === 'double') return double(11, value as number)
  if (type !== 'wide') return integer(type === 'integer' ? 6 : 7, value as number | bigint)
  return nested(12, text(1, `${value}`), integer(2, widePrecision), integer(3, 0))
}
