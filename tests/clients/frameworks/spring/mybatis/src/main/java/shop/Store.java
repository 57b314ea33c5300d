package shop;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.server.ResponseStatusException;
import treaty.UnknownOutcomeException;
import treaty.spring.GlobalTransaction;

@RestController
class Store {
    record Order(String token, String buyer, long product, boolean deliverable) { }

    private final Inventory inventory;
    private final RestClient wallet;

    Store(Inventory inventory, RestClient.Builder http, @Value("${wallet.url}") String url) {
        this.inventory = inventory;
        this.wallet = http.baseUrl(url).build();
    }

    /** The reservation commits before the payment, so Treaty undoes both databases after a refusal. */
    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.CREATED)
    @GlobalTransaction(attempts = 30, businessKey = "#order.token")
    public void buy(@RequestBody Order order) {
        int price = inventory.reserve(order);
        wallet.post().uri("/payments").body(new Wallet.Charge(order.token(), order.buyer(), price)).retrieve()
                .onStatus(HttpStatus.PAYMENT_REQUIRED::equals, (request, response) -> {
                    throw new ResponseStatusException(HttpStatus.PAYMENT_REQUIRED);
                }).toBodilessEntity();
        if (!order.deliverable()) {
            throw new ResponseStatusException(HttpStatus.UNPROCESSABLE_CONTENT);
        }
    }

    @ExceptionHandler(UnknownOutcomeException.class)
    @ResponseStatus(HttpStatus.GATEWAY_TIMEOUT)
    void unknown() { }
}
