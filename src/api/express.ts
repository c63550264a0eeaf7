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
  type SessionData,
  traced,
  withSession,
} from '../adapters/express/express.ts'
