/**
 * CommonJS, because a literal `require` is the one synchronous, optional import that bundlers follow.
 */
exports.requirePackage = (name) => {
  try {
    if (name === 'express-session') return { loaded: require('express-session') }
    return { loaded: require('socket.io-adapter') }
  } catch (cause) {
    return { cause }
  }
}
