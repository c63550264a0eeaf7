export { type ClientAddressOptions, type RequestValues, type RequestSession, deadline, limited, clientAddress, idempotent, withSession, health, problems, traced } from './hono.ts'
