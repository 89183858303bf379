// A server whose route /crash has an uncaught exception.
const server = require('http').createServer((request, response) => {
  if (request.url === '/crash') throw new Error('the cart is gone');

  const log = request.url === '/fail' ? console.error : console.log;
  log(`GET ${request.url}`);
  response.end();
});
server.listen(process.argv[2], '127.0.0.1');
