export {
  type ClientAddressOptions,
  clientAddress,
  deadline,
  health,
  idempotent,
  limited,
  problems,
  type RequestSession,
  type RequestValues,
  traced,
  withSession,
} from '../adapters/hono/hono.ts'
