export { central, type SessionStore } from './sessions/session-store.ts'
export { type Session, type Sessions, type SessionsOptions, sessions } from './sessions/sessions.ts'
export {
  type JwtOptions,
  jwt,
  type SealedCookieOptions,
  sealedCookie,
} from './sessions/token-stores.ts'
