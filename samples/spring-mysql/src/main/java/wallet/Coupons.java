package wallet;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import treaty.spring.JoinsTransaction;

@RestController
class Coupons {
    @Autowired JdbcClient db;

    @PostMapping("/coupon")
    @JoinsTransaction
    @Transactional
    public int redeem(String buyer) {
        var discount = db.sql("SELECT discount FROM coupon WHERE buyer = ? FOR UPDATE").param(buyer).query(Integer.class).optional();
        db.sql("UPDATE coupon SET discount = 0 WHERE buyer = ?").param(buyer).update();
        return discount.orElse(0);
    }
}
