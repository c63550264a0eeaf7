export function requirePackage(name: 'express-session' | 'socket.io-adapter'): {
  readonly loaded?: unknown
  readonly cause?: unknown
}
