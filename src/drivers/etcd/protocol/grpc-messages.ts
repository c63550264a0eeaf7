/**
 * The fields of etcd's gRPC messages that the driver uses (`rpc.proto`, `kv.proto`), under their names in the gateway's JSON.
 */
import type { Message } from './protobuf.ts'
import type { Method } from './transport.ts'

const header: Message = { header: [1, () => ({ revision: [3, 'int64'] })] }
const keys: Message = { key: [1, 'bytes'], range_end: [2, 'bytes'] }
const lease: Message = { ID: [1, 'int64'] }
const leaseResponse: Message = { ...header, ID: [2, 'int64'], TTL: [3, 'int64'] }

const keyValue: Message = {
  key: [1, 'bytes'],
  create_revision: [2, 'int64'],
  mod_revision: [3, 'int64'],
  value: [5, 'bytes'],
  lease: [6, 'int64'],
}

const range: Message = {
  ...keys,
  limit: [3, 'int64'],
  sort_order: [5, ['NONE', 'ASCEND']],
  sort_target: [6, ['KEY', 'VERSION', 'CREATE']],
  min_create_revision: [12, 'int64'],
  max_create_revision: [13, 'int64'],
}
const rangeResponse: Message = { ...header, kvs: [2, () => keyValue, 'repeated'] }

const comparison: Message = {
  result: [1, ['EQUAL', 'GREATER', 'LESS']],
  target: [2, ['VERSION', 'CREATE', 'MOD', 'VALUE', 'LEASE']],
  key: [3, 'bytes'],
  create_revision: [5, 'int64'],
  mod_revision: [6, 'int64'],
  lease: [8, 'int64'],
  range_end: [64, 'bytes'],
}
const operation: Message = {
  request_range: [1, () => range],
  request_put: [2, () => ({ key: [1, 'bytes'], value: [2, 'bytes'], lease: [3, 'int64'] })],
  request_delete_range: [3, () => keys],
  request_txn: [4, () => transaction],
}
const transaction: Message = {
  compare: [1, () => comparison, 'repeated'],
  success: [2, () => operation, 'repeated'],
  failure: [3, () => operation, 'repeated'],
}
const operationResponse: Message = {
  response_range: [1, () => rangeResponse],
  response_delete_range: [3, () => ({ deleted: [2, 'int64'] })],
  response_txn: [4, () => transactionResponse],
}
const transactionResponse: Message = {
  ...header,
  succeeded: [2, 'bool'],
  responses: [3, () => operationResponse, 'repeated'],
}

const watch: Message = {
  ...keys,
  start_revision: [3, 'int64'],
  filters: [5, ['NOPUT', 'NODELETE'], 'repeated'],
}
const watchResponse: Message = {
  ...header,
  created: [3, 'bool'],
  canceled: [4, 'bool'],
  compact_revision: [5, 'int64'],
  cancel_reason: [6, 'string'],
  events: [11, () => ({ type: [1, ['PUT', 'DELETE']], kv: [2, () => keyValue] }), 'repeated'],
}

export type GrpcMethod = readonly [path: string, request: Message, response: Message]

export const grpcMethods: Readonly<Record<Method, GrpcMethod>> = {
  'kv/range': ['KV/Range', range, rangeResponse],
  'kv/txn': ['KV/Txn', transaction, transactionResponse],
  'lease/grant': ['Lease/LeaseGrant', { TTL: [1, 'int64'] }, leaseResponse],
  'lease/keepalive': ['Lease/LeaseKeepAlive', lease, leaseResponse],
  'lease/revoke': ['Lease/LeaseRevoke', lease, header],
  'auth/authenticate': [
    'Auth/Authenticate',
    { name: [1, 'string'], password: [2, 'string'] },
    { ...header, token: [2, 'string'] },
  ],
  'maintenance/status': ['Maintenance/Status', {}, header],
  watch: ['Watch/Watch', { create_request: [1, () => watch] }, watchResponse],
}
