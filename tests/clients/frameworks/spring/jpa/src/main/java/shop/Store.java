package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.Id;
import jakarta.persistence.LockModeType;
import jakarta.persistence.ManyToOne;
import java.util.Optional;
import java.util.UUID;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Lock;
import org.springframework.http.HttpStatus;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.server.ResponseStatusException;
import treaty.UnknownOutcomeException;
import treaty.spring.GlobalTransaction;
import treaty.spring.Outside;

@Entity
class Product {
    @Id Long id;
    int price;
    int stock;
    int restocked;
}

@Entity
class Purchase {
    @Id @GeneratedValue UUID id;
    String token;
    String buyer;
    @ManyToOne Product product;
}

interface Products extends JpaRepository<Product, Long> {
    @Lock(LockModeType.PESSIMISTIC_WRITE)
    Optional<Product> findLockedById(long id);
}

interface Purchases extends JpaRepository<Purchase, UUID> { }

@RestController
class Store {
    record Order(String token, String buyer, long product, boolean deliverable) { }

    private final Products products;
    private final Purchases purchases;
    private final RestClient wallet;

    Store(Products products, Purchases purchases, RestClient.Builder http, @Value("${wallet.url}") String url) {
        this.products = products;
        this.purchases = purchases;
        this.wallet = http.baseUrl(url).build();
    }

    /** Hibernate writes the stock and the purchase only when this method has returned, after the payment. */
    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.CREATED)
    @GlobalTransaction(attempts = 10, businessKey = "#order.token")
    @Transactional
    public void buy(@RequestBody Order order) {
        Product product = products.findLockedById(order.product()).orElseThrow();
        if (product.stock == 0) {
            throw new ResponseStatusException(HttpStatus.GONE);
        }
        product.stock--;
        Purchase purchase = new Purchase();
        purchase.token = order.token();
        purchase.buyer = order.buyer();
        purchase.product = product;
        purchases.save(purchase);
        wallet.post().uri("/payments").body(new Wallet.Charge(order.token(), order.buyer(), product.price)).retrieve()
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

    @Scheduled(fixedDelay = 1000)
    @Outside
    @Transactional
    public void restock() {
        products.findLockedById(1).ifPresent(product -> {
            product.stock++;
            product.restocked++;
        });
    }
}
