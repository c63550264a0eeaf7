/**
 * How long consumers and relays wait for the engine before they report an outage.
 */

/** An idle consumer polls about every five seconds, so an engine that hangs is reported within ten. */
export const responseTimeoutMs = 3_500
