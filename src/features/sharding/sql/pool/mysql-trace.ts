/**
 * mysql2's promise wrapper captures a stack trace for every statement, which is slow and would show only Holdfast's frames. It reads
 * the option synchronously, so other users of the connection keep their traces.
 */
export function withoutTrace<Result>(connection: unknown, send: () => Result): Result {
  const { config } = Object(connection)
  if (config?.trace !== true) return send()
  config.trace = false
  try {
    return send()
  } finally {
    config.trace = true
  }
}
